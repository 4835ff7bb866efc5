// What the engine offers to the scripts of this package that are bundled with an application.

export type Bytes = Uint8Array<ArrayBuffer>;
/** A string stands for its UTF-8. */
export type Data = string | Uint8Array;
export type Pair = [name: string, value: string];
export type Variables = Readonly<Record<string, string | undefined>>;

/** What only a call can use. The platform provides it, or its stand-in in tests. */
export interface Host {
  input(): Bytes;
  output(data: Data): void;
  variables(): Variables;
  randomBytes(length: number): Bytes;
  get(key: Data): Bytes | undefined;
  next(key: Data): Bytes | undefined;
  previous(key: Data): Bytes | undefined;
  set(key: Data, value: Data): void;
  delete(key: Data): boolean;
  caller(): string;
  request(): string;
  setAlarm(name: string, ms: number): void;
  getAlarm(name: string): number | undefined;
  deleteAlarm(name: string): boolean;
  send(target: string, body: Data, options: Pair[]): string;
  reply(field: string): string | undefined;
  emit(topic: string, data: string): void;
  cursor(): string;
  undo(): void;
  keep(): void;
}

/** The functions of a host that change something. */
export const EFFECTS = ["set", "delete", "setAlarm", "deleteAlarm", "send", "emit"] as const;

/** A public or a private key. `keys.rs` describes its functions. */
export interface AsymmetricKey {
  numbers(): Bytes[];
  der(): Bytes;
  sign(hash: string, saltBytes: number | undefined, message: Data, seed: Bytes | undefined): Bytes | undefined;
  verify(hash: string, saltBytes: number | undefined, message: Data, signature: Data): boolean;
}

/** This part is written in Rust, in engine/interpreter/. */
interface Interpreter {
  platform: Host & {
    fail(message: string): never;
    log(line: string): void;
    random(): number;
    setClock(ms: number): void;
  };
  web: {
    encode(text: string): Bytes;
    decode(bytes: Uint8Array): string | undefined;
    decodeLossy(bytes: Data): string;
    unfinished(bytes: Uint8Array): number;
    find(all: Uint8Array, part: Data, from: number): number | undefined;
    isProxy(value: unknown): boolean;
    disguise<T extends object>(act: T): T;
    hash(algorithm: string, message: Data, key: Data | undefined): Bytes;
    hkdf(hash: string, key: Data, salt: Data, info: Data, length: number): Bytes | undefined;
    pbkdf2(hash: string, password: Data, salt: Data, rounds: number, length: number): Bytes;
    aesGcm(encrypts: boolean, key: Data, iv: Data, additional: Data, data: Data): Bytes | undefined;
    readKey(kind: string, format: string, parts: Uint8Array[]): AsymmetricKey | undefined;
    generateKey(kind: string, seed: Bytes, bits: number, exponent: Data): AsymmetricKey | undefined;
    offsetsOf(zone: string): ((seconds: number) => number) | undefined;
    parseUrl(url: string, base: string | undefined): string[] | undefined;
    changeUrl(href: string, part: string, value: string): string[] | undefined;
    parseQuery(query: string): Pair[];
    encodeQuery(part: string): string;
  };
  runJobs(): void;
  prepareStackTrace(error: Error, sites: unknown[]): string;
  onLoad(loading: Promise<void>): void;
  onCall(exported: number): void;
}

/** engine/globals/ adds this part. */
export interface Globals {
  host: Host;
  /** Runs a function, and all jobs and timers that it causes. It throws if any of them does. */
  settle<T>(act: () => T | Promise<T>): T;
  /** Fails the call, with the author's line in the message and the stack trace in the log. */
  crash(error: unknown): never;
  traceOf(error: Error, sites: unknown[]): string;
  /** Takes what `tools/places.js` has made of a source map. */
  setPlaces(files: string[], table: string): void;
  /** Makes a request of parts that the gateway has checked. Names of headers are in small letters. */
  requestOf(method: string, url: string, headers: () => Pair[], body: Bytes | undefined): Request;
  partsOf(response: Response): { headers: Pair[]; body: Data | Promise<Data> };
  inspect(value: unknown): string;
}

declare const quorateEngine: Interpreter & Globals;

export const engine = quorateEngine;
