// Programs, contracts and clients that the judges share.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import solc from "solc";
import { createWalletClient, http, publicActions, toHex } from "viem";
import { mnemonicToAccount } from "viem/accounts";

export const require = createRequire(import.meta.url);

const MNEMONIC = "test test test test test test test test test test test junk";
export const accounts = [...Array(10).keys()].map((addressIndex) =>
  mnemonicToAccount(MNEMONIC, { addressIndex }),
);
/** An account that never sends, and has no code. */
export const payee = "0x9999999999999999999999999999999999999999";
export const keyOf = (account) => toHex(account.getHdKey().privateKey);

/** Returns the path of forge, cast or anvil. */
export function foundry(name) {
  const machine = process.arch === "x64" ? "amd64" : process.arch;
  return `${import.meta.dirname}/node_modules/@foundry-rs/${name}-${process.platform}-${machine}/bin/${name}`;
}

/** Runs a program to its end, and returns what it printed. */
export async function run(program, words, { env, cwd } = {}) {
  const options = { env: { ...process.env, ...env }, cwd, timeout: 300_000, maxBuffer: 1 << 26 };
  const running = promisify(execFile)(program, words, options);
  running.child.stdin.end();
  return (await running).stdout.trim();
}

const children = new Set();
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));

/** Starts a program, and returns it once it has printed a match, with that match. */
export async function start(program, words, ready, { input, ...options } = {}) {
  const stdio = [input ? "pipe" : "ignore", "pipe", "pipe"];
  const child = spawn(program, words, { stdio, ...options });
  child.stdin?.write(input);
  children.add(child);
  let printed = "";
  for (const stream of [child.stdout, child.stderr])
    stream.on("data", (text) => (printed = (printed + text).slice(-20_000)));
  const match = await until(`${program} to start`, () => {
    assert.equal(child.exitCode, null, printed);
    return ready.exec(printed);
  });
  return { child, match, printed: () => printed };
}

/** Waits until a check returns something, and returns that. */
export async function until(what, check) {
  for (const end = Date.now() + 120_000; Date.now() < end; await sleep(100)) {
    const found = await check();
    if (found) return found;
  }
  throw new Error(`timed out waiting for ${what}`);
}

/** Compiles files, and returns the ABI and the code of each contract by its name. */
export function compile(paths, settings = {}) {
  const sources = paths.map((path) => [basename(path), { content: readFileSync(path, "utf8") }]);
  const outputs = ["abi", "evm.bytecode.object", "evm.deployedBytecode.object"];
  const input = {
    language: "Solidity",
    sources: Object.fromEntries(sources),
    settings: { evmVersion: "osaka", outputSelection: { "*": { "*": outputs } }, ...settings },
  };
  const load = (path) => ({ contents: readFileSync(require.resolve(path), "utf8") });
  const { errors = [], contracts } = JSON.parse(
    solc.compile(JSON.stringify(input), { import: load }),
  );
  assert.deepEqual(
    errors.filter((error) => error.severity === "error"),
    [],
  );
  const all = Object.values(contracts).flatMap(Object.entries);
  const parts = ({ abi, evm }) => ({
    abi,
    bytecode: `0x${evm.bytecode.object}`,
    runtime: evm.deployedBytecode.object,
  });
  return Object.fromEntries(all.map(([name, contract]) => [name, parts(contract)]));
}

let compiled;
export const contracts = () =>
  (compiled ??= compile(["project/src/Tea.sol", "project/src/Probe.sol"]));

/** Sends calls as one batch, and returns the responses. */
export async function batch(url, calls) {
  const requests = calls.map(([method, ...params], id) => ({ jsonrpc: "2.0", id, method, params }));
  const headers = { "content-type": "application/json" };
  const answer = await fetch(url, { method: "POST", headers, body: JSON.stringify(requests) });
  return (await answer.json()).sort((one, other) => one.id - other.id);
}

export async function rpc(url, ...call) {
  const [{ result, error }] = await batch(url, [call]);
  assert.equal(error, undefined, call[0]);
  return result;
}

/** Returns a viem client, with shortcuts that wait until a transaction has succeeded. */
export function wallet({ url, viem }, account) {
  const transport = http(url, { timeout: 120_000 });
  const client = createWalletClient({ account, chain: viem, transport }).extend(publicActions);
  const done = async (hash) => {
    const receipt = await client.waitForTransactionReceipt({ hash: await hash });
    assert.equal(receipt.status, "success");
    return receipt;
  };
  const at = (abi, address) => ({
    abi,
    address,
    read: (functionName, ...args) => client.readContract({ abi, address, functionName, args }),
    write: (functionName, ...args) =>
      done(client.writeContract({ abi, address, functionName, args })),
  });
  const deploy = async ({ abi, bytecode }, ...args) => {
    const code = bytecode.startsWith("0x") ? bytecode : `0x${bytecode}`;
    return at(
      abi,
      (await done(client.deployContract({ abi, bytecode: code, args }))).contractAddress,
    );
  };
  return { client, done, at, deploy };
}
