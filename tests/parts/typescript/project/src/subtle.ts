// Uses of `crypto.subtle`, whose results and errors have to be those of Node.js.

import { outcomes } from "./outcomes.ts";

const { subtle } = crypto;
const MESSAGE = new TextEncoder().encode("Zoë");
const hex = (bytes: ArrayBuffer) => new Uint8Array(bytes).toHex();
const counted = (length: number) => Uint8Array.from({ length }, (_, at) => at);

type Scheme = AlgorithmIdentifier & RsaHashedKeyGenParams & EcKeyGenParams;

/** What one side makes, and the other one checks. */
interface Signed {
  algorithm: Scheme;
  spki: string;
  pkcs8: string;
  signature: string;
}

/** The order of a JWK's members has no meaning. */
const exported = (key: CryptoKey) =>
  outcomes(
    () => [key.type, key.usages, key.extractable, key.algorithm],
    () => subtle.exportKey("jwk", key),
    ...(["raw", "spki", "pkcs8"] as const).map((format) => () => subtle.exportKey(format, key).then(hex)),
  );

export async function generate(input: string): Promise<Signed> {
  const algorithm = JSON.parse(input);
  const parameters: Scheme = { ...algorithm, modulusLength: 1024, publicExponent: Uint8Array.of(1, 0, 1) };
  const { publicKey, privateKey } = await subtle.generateKey(parameters, true, ["sign", "verify"]);
  return {
    algorithm,
    spki: hex(await subtle.exportKey("spki", publicKey)),
    pkcs8: hex(await subtle.exportKey("pkcs8", privateKey)),
    signature: hex(await subtle.sign(algorithm, privateKey, MESSAGE)),
  };
}

export async function check(input: string) {
  const { algorithm, spki, pkcs8, signature }: Signed = JSON.parse(input);
  const open = await subtle.importKey("spki", Uint8Array.fromHex(spki), algorithm, true, ["verify"]);
  const secret = await subtle.importKey("pkcs8", Uint8Array.fromHex(pkcs8), algorithm, true, ["sign"]);
  const jwk = await subtle.exportKey("jwk", open);
  const secretJwk = await subtle.exportKey("jwk", secret);
  const withJwk = (changes: JsonWebKey) => () =>
    subtle.importKey("jwk", { ...jwk, ...changes }, algorithm, true, ["verify"]).then(exported);
  const bytes = Uint8Array.fromHex(signature);
  return outcomes(
    () => subtle.verify(algorithm, open, bytes, MESSAGE),
    () => subtle.verify(algorithm, open, bytes, MESSAGE.subarray(1)),
    // The last byte is cut off, because Node.js accepts a signature of RSA-PSS without a leading zero. RFC 8017 (8.1.2) does not.
    ...[bytes.with(9, bytes[9] ^ 1), bytes.slice(0, -1), bytes.map(() => 0), bytes.map(() => 255), counted(0)].map(
      (wrong) => () => subtle.verify(algorithm, open, wrong, MESSAGE),
    ),
    () => exported(open),
    () => subtle.importKey("jwk", secretJwk, algorithm, true, ["sign"]).then(exported),
    async () => exported(await subtle.importKey("raw", await subtle.exportKey("raw", open), algorithm, false, [])),
    withJwk({}),
    ...[{ kty: "oct" }, { alg: "HS256" }, { use: "enc" }, { key_ops: ["sign"] }, { ext: false }, { crv: "P-1" }].map(
      withJwk,
    ),
    withJwk({ n: undefined, x: undefined }),
    () => subtle.importKey("jwk", secretJwk, algorithm, true, ["verify"]),
    () => subtle.importKey("spki", Uint8Array.fromHex(spki).subarray(0, -1), algorithm, true, ["verify"]),
    () => subtle.importKey("spki", Uint8Array.fromHex(pkcs8), algorithm, true, ["verify"]),
    () => subtle.importKey("pkcs8", Uint8Array.fromHex(pkcs8), algorithm, true, []),
    () => subtle.sign(algorithm, open, MESSAGE),
    () => subtle.verify(algorithm, secret, bytes, MESSAGE),
    () => subtle.verify("HMAC", open, bytes, MESSAGE),
    () => subtle.encrypt(algorithm, open, MESSAGE),
  );
}

export async function mismatches(input: string) {
  const { spki, pkcs8, algorithm }: Signed = JSON.parse(input);
  const open = (other: object) => () =>
    subtle.importKey("spki", Uint8Array.fromHex(spki), other as Scheme, true, ["verify"]);
  const key = await subtle.importKey("pkcs8", Uint8Array.fromHex(pkcs8), algorithm, true, ["sign"]);
  const jwk = await subtle.exportKey("jwk", key);
  return outcomes(
    open({ name: "ECDSA", namedCurve: "P-384" }),
    open({ name: "ECDSA", namedCurve: "P-255" }),
    open({ name: "ECDSA" }),
    open({ name: "Ed25519" }),
    open({ name: "RSA-PSS", hash: "SHA-256" }),
    open({ name: "RSA-PSS" }),
    () => subtle.sign("ECDSA", key, MESSAGE),
    () => subtle.importKey("jwk", { ...jwk, y: jwk.x }, algorithm, true, ["sign"]),
    () => subtle.importKey("jwk", { ...jwk, d: jwk.x }, algorithm, true, ["sign"]),
    () => subtle.importKey("raw", counted(65).with(0, 4), algorithm, true, ["verify"]),
    () => subtle.generateKey(algorithm, true, ["verify"]),
    () => subtle.generateKey(algorithm, true, ["sign", "encrypt"]),
  );
}

export async function encryption() {
  const aes = (bytes: number, usages: KeyUsage[] = ["decrypt", "encrypt", "wrapKey", "unwrapKey"]) =>
    subtle.importKey("raw", counted(bytes), "aes-gcm", true, usages);
  const gcm = { name: "AES-GCM", iv: counted(12), additionalData: MESSAGE };
  const key = await aes(32);
  const sealed = new Uint8Array(await subtle.encrypt(gcm, key, MESSAGE));
  const jwk = await subtle.exportKey("jwk", key);
  return outcomes(
    ...[16, 24, 32, 20].flatMap((bytes) =>
      [12, 16, 0].map(
        (iv) => async () =>
          hex(await subtle.encrypt({ name: "AES-GCM", iv: counted(iv) }, await aes(bytes), counted(33))),
      ),
    ),
    () => exported(key),
    ...[sealed, sealed.with(0, sealed[0] ^ 1), sealed.subarray(0, 15)].map(
      (data) => () => subtle.decrypt(gcm, key, data).then(hex),
    ),
    () => subtle.decrypt({ ...gcm, additionalData: undefined }, key, sealed),
    () => subtle.encrypt({ ...gcm, tagLength: 7 }, key, MESSAGE),
    () => subtle.encrypt("AES-GCM", key, MESSAGE),
    async () => subtle.encrypt(gcm, await aes(16, ["decrypt"]), MESSAGE),
    () => aes(16, ["sign"]),
    ...["A256GCM", "A128GCM"].map(
      (alg) => () => subtle.importKey("jwk", { ...jwk, alg }, "AES-GCM", false, ["encrypt"]).then(exported),
    ),
    ...[192, 100].map(
      (length) => async () => (await subtle.generateKey({ name: "AES-GCM", length }, true, ["encrypt"])).algorithm,
    ),
    ...(["raw", "jwk"] as const).map((format) => async () => {
      const wrapped = await subtle.wrapKey(format, await aes(16), key, gcm);
      return exported(await subtle.unwrapKey(format, wrapped, key, gcm, "AES-GCM", true, ["encrypt"]));
    }),
  );
}

export async function derivation() {
  const all = ["HKDF", "PBKDF2"].map(async (name) => {
    const key = await subtle.importKey("raw", MESSAGE, name, false, ["deriveBits", "deriveKey"]);
    const base = { name, hash: "SHA-256", salt: counted(16), info: MESSAGE, iterations: 10 };
    const bits = (changes: object, length?: number) => () =>
      subtle.deriveBits({ ...base, ...changes }, key, length).then(hex);
    return outcomes(
      ...["SHA-1", "SHA-256", "SHA-384", "SHA-512", "MD5"].map((hash) => bits({ hash }, 800)),
      ...[0, 7, undefined, 8 * 32 * 256].map((length) => bits({ iterations: 1 }, length)),
      ...[{ iterations: 0 }, { iterations: -1 }, { salt: counted(0) }, { salt: "text" }, { info: undefined }].map(
        (changes) => bits(changes, 8),
      ),
      () => subtle.deriveKey(base, key, { name: "AES-GCM", length: 256 }, true, ["encrypt"]).then(exported),
      () => subtle.deriveKey(base, key, { name: "HMAC", hash: "SHA-512" }, true, ["sign"]).then(exported),
      () => exported(key),
      () => subtle.importKey("raw", MESSAGE, name, true, ["deriveBits"]),
      async () =>
        hex(await subtle.deriveBits(base, await subtle.importKey("raw", counted(0), name, false, ["deriveBits"]), 8)),
    );
  });
  return Promise.all(all);
}
