import { MiracleError, Patience, longestPauseMs, silenceMs, stringify } from './server.js'
import type { Row, Server } from './server.js'

export interface Event<T = Row> {
  row: T
  /** Store it together with the effects of the event, and pass it as `after` to continue with the next. */
  checkpoint: string
}

export interface FollowOptions {
  /** The checkpoint of the last event that was handled. Without it, all events are delivered. */
  after?: string | null
  /** Ends the iteration, also while it waits. */
  signal?: AbortSignal
  /** Called when all events from before the connection have been handled, and so again after a reconnection. */
  onCaughtUp?: (checkpoint: string) => void
}

interface Frame {
  type: string
  op?: string
  after?: Row
  token?: string
  caught_up?: boolean
  code?: string
  message?: string
  hint?: string
}

/** Yields the messages of a stream of server-sent events. It fails after a silence. */
async function* frames(server: Server, url: string, signal: AbortSignal): AsyncGenerator<Frame> {
  const connection = new AbortController()
  const abort = () => connection.abort()
  const impatiently = <T>(answer: Promise<T>) => {
    const timer = setTimeout(abort, silenceMs)
    return answer.finally(() => clearTimeout(timer))
  }
  signal.addEventListener('abort', abort)
  try {
    const reader = (await impatiently(server.fetch(url, { signal: connection.signal }))).body!.getReader()
    const decoder = new TextDecoder()
    for (let rest = ''; ; ) {
      const { done, value } = await impatiently(reader.read())
      if (done) return
      const lines = (rest + decoder.decode(value, { stream: true })).split('\n')
      rest = lines.pop() ?? ''
      for (const line of lines) if (line.startsWith('data: ')) yield server.parse<Frame>(line.slice('data: '.length))
    }
  } finally {
    signal.removeEventListener('abort', abort)
    abort()
  }
}

/** Whether an error is about the connection or the state of the server, and not about the query. */
function passes({ status, code = '' }: MiracleError): boolean {
  if (code === '55000') return true
  return status ? status >= 500 || status === 429 : /^(08|28|53|57)/.test(code) // the next request tells whether the credentials still hold
}

/** Yields the messages of a subscription, through all connections. */
async function* messages(server: Server, query: string, params: readonly unknown[], from: string, signal: AbortSignal): AsyncGenerator<Frame & { token: string }> {
  const patience = new Patience(server.options)
  const subject = { query, params: stringify(params), follow: 'true' }
  for (let attempt = 0, failures = 0; !signal.aborted; attempt++) {
    try {
      const url = `${server.urls[attempt % server.urls.length]}/v1/subscribe?${new URLSearchParams({ ...subject, from })}`
      for await (const frame of frames(server, url, signal)) {
        if (signal.aborted) return
        if (frame.type === 'error') throw new MiracleError(frame.message ?? '', frame.code, frame.hint)
        if (frame.type === 'must_resnapshot') throw new MiracleError(`the events cannot be continued: ${frame.message}`, '72000')
        if (frame.op && frame.op !== 'insert') throw new MiracleError('a row of the query has changed, so its rows are not events', '0A000')
        failures = 0
        patience.reset()
        from = frame.token ?? from
        yield { ...frame, token: from }
      }
    } catch (error) {
      if (error instanceof MiracleError && !passes(error) && !patience.tolerates(error)) throw error
    }
    if (!signal.aborted) await new Promise((resume) => setTimeout(resume, Math.random() * Math.min(100 * 2 ** failures++, longestPauseMs)))
  }
}

export async function* follow(
  server: Server,
  query: string,
  params: readonly unknown[],
  from: string,
  signal: AbortSignal,
  onCaughtUp?: FollowOptions['onCaughtUp'],
): AsyncGenerator<Event> {
  for await (const frame of messages(server, query, params, from, signal)) {
    if (frame.after) yield { row: frame.after, checkpoint: frame.token }
    if (frame.caught_up) onCaughtUp?.(frame.token)
  }
}
