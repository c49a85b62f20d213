// Compares the declarations of two builds of a package, and prints what breaks users of the older:
//
//   tsx compatible.ts OLD-FOLDER NEW-FOLDER
//
// It writes a program in memory that uses each new export as the old one, and lets TypeScript judge.

import { readFileSync } from "node:fs";
import { resolve } from "node:path";

import ts from "typescript";

const OPTIONS: ts.CompilerOptions = {
  strict: true,
  target: ts.ScriptTarget.ES2023,
  module: ts.ModuleKind.Preserve,
  types: [],
};

// TypeScript lets a method or a constructor narrow its parameters, so these are compared apart.
const PRELUDE = `export {};
type Fits<Given extends Wanted, Wanted> = never;
type Inputs<T> = T extends (...all: infer A) => unknown ? (...all: A) => void
  : T extends new (...all: infer A) => unknown ? (...all: A) => void : unknown;
type Methods<T> = T extends object ? { [K in keyof T]: Inputs<T[K]> } : unknown;
type Uses<T> = [T, Inputs<T>, Methods<T>, Record<keyof T, true>];`;

/** A name that the old package exports, and the file that must export it in the new one. */
interface Export {
  name: string;
  symbol: ts.Symbol;
  oldFile: string;
  newFile: string;
}

function entryPoints(folder: string): Map<string, string> {
  const manifest = readFileSync(resolve(folder, "package.json"), "utf8");
  const entries = Object.entries<string>(JSON.parse(manifest).exports);
  return new Map(entries.map(([name, file]) => [name, resolve(folder, file)]));
}

function releasedExports(oldFolder: string, newFolder: string): Export[] {
  const declarations = (file: string): string => file.replace(/\.js$/, ".d.ts");
  const entries = entryPoints(oldFolder);
  const program = ts.createProgram([...entries.values()].map(declarations), OPTIONS);
  const checker = program.getTypeChecker();
  return [...entries].flatMap(([entry, oldFile]) => {
    const newFile = entryPoints(newFolder).get(entry);
    if (!newFile) throw new Error(`the entry point ${entry} is gone: add it to package.json`);
    const source = program.getSourceFile(declarations(oldFile));
    const module = source && checker.getSymbolAtLocation(source);
    if (!module) throw new Error(`${declarations(oldFile)} is missing: build the package`);
    return checker.getExportsOfModule(module).map((found) => {
      const symbol = found.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(found) : found;
      return { name: found.name, symbol, oldFile, newFile };
    });
  });
}

/** Returns the file that declares an export, if that is a class. */
function classFile({ symbol }: Export): string | undefined {
  return symbol.declarations?.find(ts.isClassDeclaration)?.getSourceFile().fileName;
}

/** Returns one line, which compiles if the new export can stand in for the old. */
function assertion(exported: Export): string {
  const { name, symbol, oldFile, newFile } = exported;
  const file = classFile(exported);
  const old = file ? `import("${file}").Released${symbol.name}` : `import("${oldFile}").${name}`;
  const now = `import("${newFile}").${name}`;
  const checks: string[] = [];
  if (symbol.flags & ts.SymbolFlags.Value) {
    checks.push(`Fits<Uses<typeof ${now}>, Uses<typeof ${old}>>`);
  }
  if (symbol.flags & ts.SymbolFlags.Type) {
    const { typeParameters } = symbol.declarations?.[0] as ts.InterfaceDeclaration;
    const generics = typeParameters ? `<${typeParameters.map(() => "any").join()}>` : "";
    checks.push(`Fits<Uses<${now}${generics}>, Uses<${old}${generics}>>`);
  }
  return `{ type Checks = [${checks.join()}]; }`;
}

/**
 * Reads declarations without private members, which would make any two classes differ. Where the old
 * ones mention an exported class they get the new one, as users do, so that it may gain members.
 */
function read(file: string, exports: Export[]): string | undefined {
  let text = ts.sys.readFile(file);
  if (file.includes("/node_modules/")) return text;
  for (const { name, symbol, newFile } of exports.filter((one) => classFile(one) === file)) {
    text = text?.replace(
      new RegExp(`export declare (abstract )?class ${symbol.name}\\b`),
      `import { ${name} as ${symbol.name} } from "${newFile}"; export { ${symbol.name} };
      export declare $1class Released${symbol.name}`,
    );
  }
  return text?.replace(/^ +(#private|private .*|protected .*);$/gm, "");
}

function breakages(exports: Export[]): string[] {
  const file = resolve("assertions.ts");
  const text = [...exports.map(assertion), PRELUDE].join("\n");
  const host = ts.createCompilerHost(OPTIONS);
  host.readFile = (name) => (name === file ? text : read(name, exports));
  const program = ts.createProgram([file], OPTIONS, host);
  return ts.getPreEmitDiagnostics(program, program.getSourceFile(file)).map((error) => {
    const line = error.file?.getLineAndCharacterOfPosition(error.start ?? 0).line ?? -1;
    const reason = ts.flattenDiagnosticMessageText(error.messageText, "\n");
    return `${exports[line]?.name ?? "the comparison"}: ${reason}`;
  });
}

const [oldFolder, newFolder] = process.argv.slice(2);
if (!oldFolder || !newFolder) throw new Error("usage: compatible.ts OLD-FOLDER NEW-FOLDER");
for (const breakage of breakages(releasedExports(oldFolder, newFolder))) {
  console.log(breakage);
  process.exitCode = 1;
}
