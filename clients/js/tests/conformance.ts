// Compiles only if causet.js and causet.d.ts agree. An import of causet.js would find the
// declarations, so scripts/lint/js supplies a copy of the module as implementation.js.

import * as declared from "./causet.js";
import * as implemented from "./implementation.js";

type Declared = typeof declared;
type Implemented = typeof implemented;
type Members<Class> = Class extends { prototype: infer Instance } ? keyof Instance : never;
type UndeclaredMembers = {
  [Name in keyof Declared]: Exclude<Members<Implemented[Name]>, Members<Declared[Name]>>;
}[keyof Declared];
type None<Names extends never> = Names;

export const everyDeclarationIsImplemented: Declared = implemented;
export type EveryExportIsDeclared = None<Exclude<keyof Implemented, keyof Declared>>;
export type EveryMemberIsDeclared = None<UndeclaredMembers>;
