export interface Options {
  /** The server, such as http://127.0.0.1:8080, or all members of a cluster. */
  url: string | readonly string[]
  /** A token or a JWT. A function is called for each request and connection, so it can renew the token. Without a token, a browser sends its login's cookie. */
  token?: string | (() => string | Promise<string>)
  /** The WebSocket class, where the platform has none: before Node.js 22, that of the package "ws". */
  WebSocket?: new (url: string, protocols: string[]) => unknown
  /** Replaces JSON.parse for the server's answers, for example to keep all digits of the numbers in json columns. */
  parse?: (text: string) => unknown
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
  ) {
    super(message)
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

/** The HTTP side of a client. */
export class Server {
  readonly urls: string[]

  constructor(readonly options: Options) {
    this.urls = [options.url].flat().map((url) => url.replace(/\/$/, ''))
  }

  async token(): Promise<string | undefined> {
    const { token } = this.options
    const text = typeof token === 'function' ? await token() : token
    if (token !== undefined && !text) throw new MiracleError('the token is empty', '28000', undefined, 401)
    return text
  }

  parse<T>(text: string): T {
    return (this.options.parse ?? JSON.parse)(text) as T
  }

  /** Sends a request to the leader. It is never repeated, because a write whose answer was lost may have happened. */
  async post<T>(path: string, body: unknown): Promise<T> {
    return this.request((await this.leader()) + path, { method: 'POST', body: stringify(body) })
  }

  async request<T>(url: string, init: RequestInit): Promise<T> {
    const token = await this.token()
    const headers = { 'content-type': 'application/json', ...(token && { authorization: `Bearer ${token}` }) }
    const answer = await fetch(url, { ...init, headers, credentials: 'include' })
    const text = await answer.text()
    if (answer.ok) return this.parse(text || 'null')
    const problem: Record<string, string | undefined> = answer.headers.get('content-type')?.includes('json') ? JSON.parse(text) : {}
    throw new MiracleError(problem.detail ?? text, problem.code, problem.hint, answer.status)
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
