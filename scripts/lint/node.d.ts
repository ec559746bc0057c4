// The parts of Node.js that clients/js/generate.js uses. Debian's tsc has no types for Node.js.
// Nothing here is global, so code for browsers cannot use it by accident.

declare module "node:fs" {
  export function readFileSync(file: URL, encoding: "utf8"): string;
  export function readdirSync(directory: URL): string[];
  export function writeFileSync(file: URL, text: string): void;
}

declare module "node:process" {
  const process: { argv: string[]; exit(code: number): never };
  export default process;
}

declare module "node:vm" {
  export class Script {
    constructor(code: string);
  }
}
