// The server's routes, as the pages call them.

import { root } from './root'

export interface Column {
  name: string
  type: string
}

/** A value as JSON has it: int8 and numeric are texts, so that no digit is lost. */
export type Cell = string | number | boolean | null | object

/** Fault is what went wrong, in PostgreSQL's terms. */
export interface Fault {
  message: string
  code?: string
  detail?: string
  hint?: string
  /** counts characters of the statement's text from 1 */
  position?: number
}

export interface Stats {
  command?: string
  rows?: number
  ms?: number
  engine?: string
  fresh_as_of?: string
  truncated?: boolean
}

export class ServerError extends Error {
  constructor(
    readonly status: number,
    readonly fault: Fault,
  ) {
    super(fault.message)
  }
}

/** Called when a route answers 401: the sign-in page is due. */
export const signIn = { needed: () => {} }

/** request is fetch with errors read: ServerError for an answer, TypeError when there is none. */
export async function request(path: string, init: RequestInit = {}): Promise<Response> {
  const answer = await fetch(root + path, init)
  if (answer.ok) return answer
  throw await refused(answer)
}

async function refused(answer: Response): Promise<ServerError> {
  if (answer.status === 401) signIn.needed()
  return new ServerError(answer.status, await faultOf(answer))
}

export async function json<T>(path: string, init?: RequestInit): Promise<T> {
  return (await request(path, init)).json() as Promise<T>
}

/** send posts a JSON body, or another method's. */
export function send<T>(method: string, path: string, body: unknown): Promise<T> {
  return json<T>(path, { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) })
}

interface Problem {
  title?: string
  code?: string
  hint?: string
  detail?: string
  errors?: { message?: string; location?: string; value?: unknown }[]
}

async function faultOf(answer: Response): Promise<Fault> {
  const text = await answer.text()
  let problem: Problem
  try {
    problem = JSON.parse(text) as Problem
  } catch {
    return { message: text.trim() || `the server answered ${answer.status}` }
  }
  const fault: Fault = { message: problem.detail ?? problem.title ?? text, code: problem.code, hint: problem.hint }
  for (const e of problem.errors ?? []) {
    if (e.message === 'SQLSTATE') fault.code = String(e.value)
    else if (e.message === 'position in the statement') fault.position = Number(e.value)
    else if (e.location === 'hint' || e.location === 'detail') fault[e.location] = e.message
    else if (e.message) fault.detail = [fault.detail, `${e.location ?? ''} ${e.message}`.trim()].filter(Boolean).join('\n')
  }
  return fault
}

/** Sink takes what a query gives, in the order of its statements. */
export interface Sink {
  columns(columns: Column[]): void
  rows(rows: Cell[][]): void
  end(stats: Stats): void
  notice?(notice: Notice): void
}

export interface Notice {
  severity: string
  message: string
  detail?: string
  hint?: string
}

export interface Question {
  sql: string
  id?: string
  as_of?: string
  max_rows?: number
  /** the page asks, not its user */
  no_history?: boolean
  params?: Cell[]
  /** the user has just asked for it to be run. Without this the server refuses any change. */
  writes?: boolean
}

/** ask runs SQL and streams its answer into sink. Errors are thrown. */
export async function ask({ writes, ...q }: Question, sink: Sink, signal?: AbortSignal): Promise<void> {
  const answer = await fetch(root + '/v1/query', {
    method: 'POST',
    headers: { 'content-type': 'application/json', accept: 'application/x-ndjson' },
    body: JSON.stringify({ ...q, read_only: !writes }),
    signal,
  })
  if (!answer.headers.get('content-type')?.includes('ndjson')) throw await refused(answer)
  let ended = true
  let json = false // numbers in json columns have more digits than a double
  for await (const line of lines(answer)) {
    const part = JSON.parse(line, json ? exact : undefined) as Part
    if (part.error) throw new ServerError(answer.status, part.error)
    if (part.columns) {
      json = part.columns.some((c) => c.type.startsWith('json'))
      ended = false
      sink.columns(part.columns)
    }
    if (part.rows) sink.rows(part.rows)
    if (part.notice) sink.notice?.(part.notice)
    if (part.stats) {
      ended = true
      sink.end(part.stats)
    }
  }
  if (!ended) throw new TypeError('the response was interrupted')
}

interface Part {
  columns?: Column[]
  rows?: Cell[][]
  notice?: Notice
  stats?: Stats
  error?: Fault
}

// Browsers that give a reviver the source text also have these two.
const raw = JSON as unknown as { rawJSON(text: string): object; isRawJSON?(value: unknown): boolean }

/** isObject tells a JSON object from arrays, and from the numbers that exact keeps. */
export function isObject(value: unknown): value is Record<string, Cell> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !raw.isRawJSON?.(value)
}

/** exact keeps a number that JavaScript would change in a form that JSON.stringify writes with its own digits. */
export function exact(_key: string, value: unknown, context?: { source?: string }): unknown {
  if (typeof value !== 'number' || !context?.source || /^-?\d{1,15}$/.test(context.source)) return value
  return String(value) === context.source ? value : raw.rawJSON(context.source)
}

export async function* lines(answer: Response): AsyncGenerator<string> {
  const reader = answer.body!.pipeThrough(new TextDecoderStream()).getReader()
  let rest = ''
  for (;;) {
    const { done, value } = await reader.read()
    if (done) break
    const parts = (rest + value).split('\n')
    rest = parts.pop()!
    for (const line of parts) if (line) yield line
  }
  if (rest) yield rest
}

/** table runs one query whose answer is small. */
export async function table(sql: string, more: Partial<Question> = {}): Promise<{ columns: Column[]; rows: Cell[][]; command?: string }> {
  const out: { columns: Column[]; rows: Cell[][]; command?: string } = { columns: [], rows: [] }
  await ask({ sql, no_history: true, ...more }, { columns: (c) => (out.columns = c), rows: (r) => out.rows.push(...r), end: (s) => (out.command = s.command) })
  return out
}

/** told puts an error into one text. */
export function told(err: unknown): string {
  const f = err instanceof ServerError ? err.fault : { message: 'The server did not answer.' }
  return [f.message, f.detail, f.hint].filter(Boolean).join('\n')
}
