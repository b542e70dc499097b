import { MiracleError, Patience, longestPauseMs, probeMs, silenceMs, stringify } from './server.js'
import type { Column, Row, Server } from './server.js'

/** The state of a live result. Each change makes a new object, in which unchanged rows keep their identity. */
export interface Live<T = Row> {
  /** While reconnecting, the rows are the last that were known. A failed result has no rows, and resumes only after 55000, when its view works again. */
  status: 'loading' | 'live' | 'reconnecting' | 'failed'
  /** In the order of the query's ORDER BY. */
  rows: readonly T[]
  columns: readonly Column[]
  error?: MiracleError
}

export const loading: Live<never> = { status: 'loading', rows: [], columns: [] }

interface Frame {
  type: string
  id?: string
  key?: string
  after?: Row
  sort?: string
  token?: string
  columns?: Column[]
  code?: string
  message?: string
  hint?: string
}

class Subscription {
  state: Live = loading
  token = ''
  /** Whether the rows are at the position of the present connection. */
  current = false
  private changed = false
  private columns: Column[] = []
  private readonly rows = new Map<string, { row: Row; sort: string }>()

  constructor(
    readonly query: string,
    readonly params: readonly unknown[],
    private readonly listener: (state: Live) => void,
  ) {}

  apply({ key, after, sort = '', token, columns }: Frame): void {
    if (key && after) this.rows.set(key, { row: after, sort })
    else if (key) this.rows.delete(key)
    this.changed ||= Boolean(key ?? columns)
    this.columns = columns ?? this.columns
    this.token = token ?? this.token
    this.current = true
  }

  forget(): void {
    this.rows.clear()
    this.token = ''
    this.current = false
  }

  publish(): void {
    if (!this.current || !this.changed) return
    this.changed = false
    const sorted = [...this.rows.values()].sort((a, b) => Number(a.sort > b.sort) - Number(a.sort < b.sort))
    this.show({ status: 'live', rows: sorted.map((entry) => entry.row), columns: this.columns })
  }

  show(state: Live): void {
    this.state = state
    try {
      this.listener(state)
    } catch (error) {
      void Promise.reject(error) // reported as unhandled, after the other listeners have run
    }
  }
}

/** The server closes the connection after a message of 256 KiB, which includes the id and the token. */
const maxRequestBytes = 255 << 10
/** How long the last subscription stays on the server, so that one with other parameters finds its connection and its circuit. */
const lingerMs = 3000
/** The pause before a result is requested again whose view fails. */
const viewPauseMs = 1000
/** A WebSocket cannot renew the cookie of a login, so a request does. */
const renewMs = 3_600_000

/** One WebSocket for all subscriptions of a client. It is open while there are any, and a little longer. */
export class Connection {
  private readonly subscriptions = new Map<string, Subscription>()
  private socket?: WebSocket
  /** Whether the socket takes subscriptions. */
  private ready = false
  /** The frames since the last commit. They are dropped with the connection, so rows and tokens always belong together. */
  private frames: Frame[] = []
  private timer?: ReturnType<typeof setTimeout>
  /** Counts the attempts to connect, so that an abandoned attempt can tell. */
  private attempt = 0
  private failures = 0
  private lastID = 0
  private url: string
  private renewed = Date.now()
  /** The token with which the socket was opened. */
  private credential?: string
  private lingering?: { id: string; timer: ReturnType<typeof setTimeout> }
  private readonly patience: Patience

  constructor(private readonly server: Server) {
    this.patience = new Patience(server.options)
    this.url = server.urls[0]
  }

  subscribe(query: string, params: readonly unknown[], listener: (state: Live) => void): () => void {
    if (new Blob([stringify([query, params])]).size > maxRequestBytes) {
      queueMicrotask(() => listener({ ...loading, status: 'failed', error: new MiracleError('the query with its parameters exceeds 255 KiB', '54000') }))
      return () => {}
    }
    const id = String(++this.lastID)
    const subscription = new Subscription(query, [...params], listener)
    this.subscriptions.set(id, subscription)
    if (this.subscriptions.size === 1) void (this.lingering ? this.reuse() : this.connect())
    else this.request(id, subscription)
    return () => this.unsubscribe(id)
  }

  private unsubscribe(id: string): void {
    const subscription = this.subscriptions.get(id)
    if (!subscription) return
    if (this.subscriptions.size === 1 && subscription.current) {
      this.release()
      this.lingering = { id, timer: setTimeout(() => (this.subscriptions.size ? this.release() : this.disconnect()), lingerMs) }
      this.subscriptions.delete(id)
      this.ready = false
      return
    }
    this.send({ type: 'unsubscribe', id })
    this.remove(id)
  }

  /** Ends the lingering subscription. */
  private release(): void {
    if (!this.lingering) return
    clearTimeout(this.lingering.timer)
    this.send({ type: 'unsubscribe', id: this.lingering.id })
    this.lingering = undefined
  }

  /** Subscribes on the lingering connection, unless the token has changed: it may be another user's. */
  private async reuse(): Promise<void> {
    const attempt = this.attempt
    const token = await this.server.token().catch(() => null)
    if (attempt !== this.attempt || this.ready || !this.subscriptions.size) return
    if (token === this.credential) this.requestAll()
    else await this.connect()
  }

  private requestAll(): void {
    this.ready = true
    this.subscriptions.forEach((s, id) => this.request(id, s))
  }

  /** Begins all subscriptions again without their rows, after the user has changed. */
  reset(): void {
    this.disconnect()
    for (const s of [...this.subscriptions.values()]) {
      s.forget()
      s.show(loading)
    }
    if (this.subscriptions.size) void this.connect()
  }

  close(): void {
    this.subscriptions.clear()
    this.disconnect()
  }

  private remove(id: string): void {
    this.subscriptions.delete(id)
    if (this.subscriptions.size) queueMicrotask(() => this.publish())
    else if (this.lingering) this.ready = false
    else this.disconnect()
  }

  private fail(ids: string[], error: MiracleError): void {
    for (const id of ids) {
      const s = this.subscriptions.get(id)
      this.remove(id)
      s?.show({ ...loading, status: 'failed', error })
    }
  }

  private send(message: object): void {
    if (this.socket?.readyState === 1) this.socket.send(stringify(message))
  }

  private request(id: string, { query, params, token }: Subscription): void {
    if (this.ready) this.send({ type: 'subscribe', id, query, params, from: token })
  }

  private after(ms: number, action: () => Promise<void>): void {
    clearTimeout(this.timer)
    this.timer = setTimeout(() => void action(), ms)
  }

  private async connect(): Promise<void> {
    const attempt = this.disconnect()
    this.after(2 * probeMs, () => this.reconnect())
    try {
      const token = await this.server.token()
      if (attempt !== this.attempt) return
      this.credential = token
      const protocols = token ? ['miracledb.v1', `bearer.${token}`] : ['miracledb.v1']
      this.socket = new WebSocket(this.url.replace(/^http/, 'ws') + '/v1/subscribe', protocols)
    } catch (error) {
      return attempt === this.attempt ? this.reconnect(new MiracleError(String(error))) : undefined
    }
    this.socket.onerror = () => {} // a close follows
    this.socket.onclose = () => void this.reconnect()
    this.socket.onopen = () => {
      this.after(silenceMs, () => this.reconnect())
      this.requestAll()
    }
    this.socket.onmessage = ({ data }) => {
      this.after(silenceMs, () => this.reconnect())
      this.receive(this.server.parse(String(data)))
    }
  }

  private disconnect(): number {
    clearTimeout(this.timer)
    this.release()
    this.ready = false
    if (this.socket) {
      this.socket.onopen = this.socket.onmessage = this.socket.onclose = null
      this.socket.close()
    }
    this.socket = undefined
    this.frames = []
    return ++this.attempt
  }

  /** Returns the server's refusal of the credentials, if it refuses them. A WebSocket does not tell why its handshake has failed. */
  private async refusal(): Promise<MiracleError | undefined> {
    this.renewed = Date.now()
    const answer = await this.server.request(this.url + '/v1/me', { signal: AbortSignal.timeout(probeMs) }).catch((error: unknown) => error)
    return answer instanceof MiracleError && (answer.status === 401 || answer.status === 403) ? answer : undefined
  }

  private async reconnect(error?: MiracleError): Promise<void> {
    const attempt = this.disconnect()
    if (!this.subscriptions.size) return
    for (const s of this.subscriptions.values()) {
      s.current = false
      if (s.state.status !== 'reconnecting' || error) s.show({ ...s.state, status: 'reconnecting', error })
    }
    const refusal = await this.refusal()
    if (attempt !== this.attempt) return
    if (refusal && !this.patience.tolerates(refusal)) return this.fail([...this.subscriptions.keys()], refusal)
    const { urls } = this.server
    this.url = urls[(urls.indexOf(this.url) + 1) % urls.length]
    this.after(Math.random() * Math.min(100 * 2 ** this.failures++, longestPauseMs), () => this.connect())
  }

  private receive(frame: Frame): void {
    const { type, id = '' } = frame
    const s = this.subscriptions.get(id)
    if (type === 'commit') {
      for (const f of this.frames.splice(0)) this.subscriptions.get(f.id ?? '')?.apply(f)
      this.failures = 0
      this.patience.reset()
      if ([...this.subscriptions.values()].some((other) => other.current)) this.release()
      if (Date.now() - this.renewed > renewMs) void this.refusal()
      this.publish()
    } else if (s && type === 'must_resnapshot') {
      s.forget()
      this.request(id, s)
    } else if (s && type === 'error' && frame.code === '55000') {
      this.awaitView(id, s, new MiracleError(frame.message ?? '', frame.code, frame.hint))
    } else if (s && type === 'error') {
      this.fail([id], new MiracleError(frame.message ?? '', frame.code, frame.hint))
    } else if (!id && frame.code === '28000' && !this.server.options.token) {
      // The login has ended, and the browser's next cookie may be another user's.
      this.fail([...this.subscriptions.keys()], new MiracleError(frame.message ?? '', frame.code))
    } else if (s) {
      this.frames.push(frame)
    }
  }

  /** Shows that a view fails, and requests the result again after a pause. */
  private awaitView(id: string, s: Subscription, error: MiracleError): void {
    const attempt = this.attempt
    s.forget()
    if (s.state.error?.message !== error.message) s.show({ ...loading, status: 'failed', error })
    this.publish()
    setTimeout(() => attempt === this.attempt && this.subscriptions.has(id) && this.request(id, s), viewPauseMs)
  }

  /** Shows the new rows, unless a result that has been shown is still catching up: the page would mix two positions. */
  private publish(): void {
    if ([...this.subscriptions.values()].some((s) => !s.current && s.state.rows !== loading.rows)) return
    for (const s of this.subscriptions.values()) s.publish()
  }
}
