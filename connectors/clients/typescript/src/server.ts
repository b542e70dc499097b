import type { components } from './api.js'

export interface Options {
  /** The server, such as http://127.0.0.1:8080, or all members of a cluster. */
  url: string | readonly string[]
  /** A token or a JWT. A function is called for each request and connection, so it can renew the token. Without a token, a browser sends its login's cookie. */
  token?: string | (() => string | Promise<string>)
  /** Replaces JSON.parse for the server's answers, for example to keep all digits of the numbers in json columns. */
  parse?: (text: string) => unknown
  /** Gets each warning and notice of a query or an append. By default, warnings go to console.warn. */
  onNotice?: (notice: Notice) => void
}

/** A message of the server that is not an error. */
export type Notice = components['schemas']['QueryNotice']

function logWarning({ severity, message, detail, hint }: Notice): void {
  if (severity === 'WARNING') console.warn(['MiracleDB:', message, detail, hint].filter(Boolean).join(' '))
}

/** A row by column name. Values of bigint and numeric are strings. */
export type Row = Record<string, unknown>

export interface Column {
  name: string
  type: string
}

/** An error that the server has reported. */
export class MiracleError extends Error {
  override readonly name = 'MiracleError'

  constructor(
    message: string,
    /** The SQLSTATE. */
    readonly code?: string,
    readonly hint?: string,
    /** The HTTP status, if the error answers a request. */
    readonly status?: number,
    /** The revision of the key whose events are in conflict with an append. */
    readonly currentRevision?: number,
  ) {
    super(message)
  }
}

/** The application has no token, so nobody is signed in. */
class EmptyToken extends MiracleError {}

/** How long a function may take to renew a token that the server has refused. */
const renewalMs = 15_000

/** Decides whether a connection asks for a token again after a refusal. */
export class Patience {
  private since?: number

  constructor(private readonly options: Options) {}

  tolerates(refusal: MiracleError): boolean {
    if (refusal.status !== 401 || refusal instanceof EmptyToken || typeof this.options.token !== 'function') return false
    this.since ??= Date.now()
    return Date.now() - this.since < renewalMs
  }

  reset(): void {
    this.since = undefined
  }
}

/** Writes JSON. Values that JSON lacks become strings in PostgreSQL's text form. */
export function stringify(value: unknown): string {
  return JSON.stringify(value, function (this: Row, key, converted: unknown) {
    const v = this[key] instanceof ArrayBuffer ? new Uint8Array(this[key]) : this[key] // as it was before its toJSON
    if (v instanceof Uint8Array) return v.reduce((hex, byte) => hex + byte.toString(16).padStart(2, '0'), '\\x')
    if (v instanceof Date) return v.toISOString() // throws for an invalid date, where toJSON gives null
    return typeof v === 'bigint' || (typeof v === 'number' && !Number.isFinite(v)) ? String(v) : converted
  })
}

export const probeMs = 5000
/** The server sends something every 15 seconds, so a longer silence is a dead connection. */
export const silenceMs = 45_000
export const longestPauseMs = 3000

type Problem = components['schemas']['Problem']

/** Returns a key that no other request has. Pages without HTTPS lack crypto.randomUUID. */
function newKey(): string {
  return crypto.getRandomValues(new Uint32Array(4)).join('-')
}

/** The HTTP side of a client. */
export class Server {
  readonly urls: string[]

  constructor(readonly options: Options) {
    this.urls = [options.url].flat().map((url) => url.replace(/\/$/, ''))
  }

  async token(): Promise<string | undefined> {
    const { token } = this.options
    const text = typeof token === 'function' ? await token() : token
    if (token !== undefined && !text) throw new EmptyToken('the token is empty', '28000', undefined, 401)
    return text
  }

  parse<T>(text: string): T {
    return (this.options.parse ?? JSON.parse)(text) as T
  }

  /** Sends a request to the leader. A browser repeats it when the connection breaks, so it has a key by which the server runs it once. */
  async post<T>(path: string, body: unknown): Promise<T> {
    const init = { method: 'POST', body: stringify(body), headers: { 'idempotency-key': newKey() } }
    const answer = await this.request<T>((await this.leader()) + path, init)
    this.notify(answer as Pick<Problem, 'notices'> | null)
    return answer
  }

  private notify(answer: Pick<Problem, 'notices'> | null): void {
    const { onNotice = logWarning } = this.options
    for (const notice of answer?.notices ?? []) onNotice(notice)
  }

  async request<T>(url: string, init: RequestInit): Promise<T> {
    return this.parse((await (await this.fetch(url, init)).text()) || 'null')
  }

  /** Returns a successful answer, and throws any other. */
  async fetch(url: string, init: RequestInit): Promise<Response> {
    const token = await this.token()
    const headers = { ...init.headers, 'content-type': 'application/json', ...(token && { authorization: `Bearer ${token}` }) }
    const answer = await fetch(url, { ...init, headers, credentials: 'include' })
    if (answer.ok) return answer
    const text = await answer.text()
    const problem: Problem = answer.headers.get('content-type')?.includes('json') ? JSON.parse(text) : {}
    this.notify(problem)
    const fields = problem.status === 422 ? (problem.errors ?? []).map(({ location, message }) => `${location}: ${message}`) : []
    throw new MiracleError([problem.detail ?? text, ...fields].join('; '), problem.code, problem.hint, answer.status, problem.current_revision)
  }

  async leader(): Promise<string> {
    if (this.urls.length === 1) return this.urls[0]
    const leads = async (url: string) => {
      await this.probe(url + '/readyz?leader')
      return url
    }
    return Promise.any(this.urls.map(leads)).catch(() => {
      throw new MiracleError('no member of the cluster leads at present', '57P03', 'Try again.', 503)
    })
  }

  private async probe(url: string): Promise<void> {
    const answer = await fetch(url, { signal: AbortSignal.timeout(probeMs) })
    const text = await answer.text()
    if (!answer.ok) throw new Error(text)
  }
}
