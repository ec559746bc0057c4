// The `caFile` option: HTTPS connections that trust the certificates of a PEM file. Node.js only.

import { wellFormed } from "./json.js";
import { nodeModule } from "./runtime.js";

/** An idle connection is closed after this time, before its server is likely to close it. */
const IDLE_MAX = 4;
/** A system's whole bundle of certificates is a tenth of this. */
const CA_FILE_MAX_BYTES = 4 * 1024 * 1024;
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[\s\w+/=]+-----END CERTIFICATE-----/g;

/** The certificates to trust: the last valid contents of a PEM file. */
export class CaFile {
  #path;
  #text = "";
  #context;

  /** @param {string} path */
  constructor(path) {
    // A change of the working directory must not lose the file.
    this.#path = nodeModule("path").resolve(wellFormed(path, "caFile"));
    try {
      this.#context = this.#load();
    } catch (error) {
      const { code, message } = /** @type {any} */ (error);
      const name = /causet_\w{16}/.test(path) ? "(its name looks like a token)" : path;
      throw new TypeError(`the CA file ${name} ${code ? `cannot be read: ${code}` : message}`);
    }
  }

  /** Returns an agent of `node:https` that reads the file again for each new connection. */
  agent() {
    const [tls, { Agent }] = [nodeModule("tls"), nodeModule("https")];
    const agent = new Agent({ keepAlive: true, timeout: IDLE_MAX * 1000 });
    // Only the subjectAltName names a host, as in the other libraries.
    const checkServerIdentity = (/** @type {string} */ host, /** @type {object} */ certificate) =>
      tls.checkServerIdentity(host, { ...certificate, subject: {} });
    // The agent's own method resumes TLS sessions, which would outlast a change of the file.
    agent.createConnection = (/** @type {object} */ options) => {
      const checks = { secureContext: this.#reload(), rejectUnauthorized: true };
      return tls.connect({ ...options, ...checks, checkServerIdentity }).setNoDelay();
    };
    return agent;
  }

  #reload() {
    try {
      // A pipe is not read again, because that could block.
      if (nodeModule("fs").statSync(this.#path).isFile()) this.#context = this.#load();
    } catch {
      // The file may be in the middle of its replacement.
    }
    return this.#context;
  }

  /** @returns {unknown} */
  #load() {
    const text = this.#read();
    if (this.#context && text === this.#text) return this.#context;
    const count = text.split("-----BEGIN CERTIFICATE-----").length - 1;
    if (count === 0) throw new Error("has no certificate; expected PEM");
    // Node.js would skip a damaged certificate without an error.
    const ca = (text.match(CERTIFICATE) ?? []).filter(isCertificate);
    if (ca.length < count) throw new Error("has an incomplete or damaged certificate");
    // A certificate that is itself in the file needs no issuer.
    const context = nodeModule("tls").createSecureContext({ ca, allowPartialTrustChain: true });
    this.#text = text;
    return context;
  }

  #read() {
    const [fs, bytes] = [nodeModule("fs"), new Uint8Array(CA_FILE_MAX_BYTES + 1)];
    const file = fs.openSync(this.#path);
    let size = 0;
    try {
      for (let count = 1; count > 0 && size < bytes.length; size += count) {
        count = fs.readSync(file, bytes.subarray(size));
      }
    } finally {
      fs.closeSync(file);
    }
    if (size > CA_FILE_MAX_BYTES) throw new Error("is larger than 4 MiB");
    // PEM is ASCII, so in UTF-16 of either byte order it is enough to drop the zero bytes.
    return new TextDecoder().decode(bytes.subarray(0, size)).replaceAll("\0", "");
  }
}

/** @param {string} pem */
function isCertificate(pem) {
  try {
    return Boolean(new (nodeModule("crypto").X509Certificate)(pem));
  } catch {
    return false;
  }
}
