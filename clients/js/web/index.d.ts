// The interface of "causet/web". All durations are in seconds.

import type { Session } from "../causet.js";

export interface CausalOptions {
  /** Supplies the nodes, the credentials and the deadline. Each request gets `another()` of it. */
  session: Session;
  /** Signs the cookie. Of several secrets the first one signs, and all are accepted. */
  secret: string | readonly string[];
  /** How long a call waits for a missing write before it skips it. The default is 5. */
  wait?: number;
  /** A call never skips a missing write, and throws `Unsatisfied` at its deadline. */
  strict?: boolean;
  /** The start of each cookie's name. The default is "causet". */
  cookieName?: string;
  /** For sites under several host names. */
  cookieDomain?: string | null;
  /** The default is "Lax". */
  sameSite?: "Lax" | "Strict" | "None";
  /** By default, the cookie is `Secure` if the request came by HTTPS, also through a proxy. */
  secure?: boolean | null;
  /** No response sets the cookie if its path starts with one of these. */
  exempt?: readonly string[];
}

/**
 * Returns middleware for Express, Connect or `node:http`, which sets `req.causet` to the user's
 * `Session`. The cookie covers the calls that have ended when the response's head is written.
 */
export function causalMiddleware(
  options: CausalOptions,
): (req: any, res: any, next: (error?: unknown) => void) => void;

/**
 * Wraps a Fetch handler, which gets the user's `Session` after the request. The cookie covers the
 * calls that have ended when the handler returns its response.
 */
export function causalHandler<Rest extends unknown[]>(
  options: CausalOptions,
  handler: (request: Request, causet: Session, ...rest: Rest) => Response | Promise<Response>,
): (request: Request, ...rest: Rest) => Promise<Response>;
