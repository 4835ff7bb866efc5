// Commands for the tests, which run in the project that `run` has made.

import assert from "node:assert/strict";
import { exec } from "node:child_process";

export const PATIENCE_MS = 1_800_000;

/**
 * Returns whether a command has succeeded, and all that it has printed.
 * @param {string} command
 * @param {{ cwd?: string, env?: NodeJS.ProcessEnv }} [options]
 * @returns {Promise<{ ok: boolean, said: string }>}
 */
export const attempt = (command, options) =>
  new Promise((resolve) => {
    exec(`exec 2>&1 </dev/null; ${command}`, { timeout: PATIENCE_MS, ...options }, (error, said) =>
      resolve({ ok: !error, said }),
    );
  });

/** @param {Parameters<typeof attempt>} given */
export async function shell(...given) {
  const { ok, said } = await attempt(...given);
  assert.ok(ok, `${given[0]}\n${said}`);
  return said;
}

/** @param {Parameters<typeof attempt>} given */
export async function failure(...given) {
  const { ok, said } = await attempt(...given);
  assert.ok(!ok, `${given[0]}\n${said}`);
  return said;
}
