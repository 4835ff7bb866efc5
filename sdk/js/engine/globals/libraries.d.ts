// The types of what the engine uses of libraries that export none for it.

declare module "undici/lib/web/fetch/*" {
  export interface Body {
    source: unknown;
    stream: ReadableStream;
  }
  export interface State {
    method: string;
    url: URL;
    urlList: URL[];
    body: Body | null;
    headersList: {
      headersMap: unknown;
      cookies: unknown;
      entriesList: [string, string][];
      append(name: string, value: string, isLowerCase: boolean): void;
    };
  }
  /** The exports of body.js. */
  const bodies: {
    bodyUnusable(state: State): boolean;
    extractBody(source: unknown, keepalive?: boolean): [Body, string | null];
    mixinBody(type: typeof Request, stateOf: (owner: unknown) => State, isOfType: (owner: unknown) => boolean): void;
  };
  export default bodies;
  export const FormData: typeof globalThis.FormData;
  export const Headers: typeof globalThis.Headers;
  export const Request: typeof globalThis.Request;
  export const Response: typeof globalThis.Response;
  export function makeRequest(fields: object): State;
  export function fromInnerRequest(state: State, dispatcher: undefined, signal: AbortSignal, guard: string): Request;
  export function getResponseState(response: Response): State;
}

declare module "undici/lib/web/webidl/index.js" {
  type Converter = (value: unknown, prefix?: string, name?: string) => unknown;
  export const webidl: { converters: Record<"BodyInit" | "ByteString" | "HeadersInit" | "ResponseInit", Converter> };
}

declare module "undici/package.json" {
  export const version: string;
}

declare module "event-target-shim" {
  export const Event: typeof globalThis.Event;
  export const EventTarget: typeof globalThis.EventTarget;
  export function defineEventAttribute(target: EventTarget, type: string): void;
  export function setErrorHandler(handler: (error: Error) => void): void;
  export function setWarningHandler(handler: () => void): void;
}

declare module "core-js/*";
