import type { components } from './api.js'
import { follow } from './events.js'
import type { Event, FollowOptions } from './events.js'
import { Connection } from './live.js'
import type { Live } from './live.js'
import { MiracleError, Server } from './server.js'
import type { Options, Row } from './server.js'

export { MiracleError }
export type { Column, Notice, Options, Row } from './server.js'
export type { Event, FollowOptions, Live }

/** A revision or a position. A query returns it as a string. */
export type Integer = number | bigint | string

type Schemas = components['schemas']
type Writable<T> = { -readonly [K in keyof T]: T[K] }

/** A record of POST /v1/append. A Date and a bigint are sent as strings. */
export interface NewRecord extends Writable<Omit<Schemas['RecordIn'], 'timestamp' | 'expected_revision' | 'expect_no_events'>> {
  timestamp?: Date | Schemas['RecordIn']['timestamp']
  /** The revision that the event's key must have; 0: it has no events. */
  expected_revision?: bigint | Schemas['RecordIn']['expected_revision']
  /** No event with all the tags may have arrived after the position. null is the start of the log. */
  expect_no_events?: readonly (Omit<Schemas['Boundary'], 'after'> & { after: bigint | Schemas['Boundary']['after'] })[]
}

/** A condition of an append. */
export type Expectation = Writable<Schemas['ExpectIn']>

export interface Appended extends Writable<Omit<Schemas['AppendOutputBody'], 'records'>> {
  records: Writable<Schemas['PlaceOut']>[]
}

export class Client {
  private readonly server: Server
  private readonly connection: Connection
  private readonly followers = new Set<AbortController>()

  constructor(options: Options) {
    this.server = new Server(options)
    this.connection = new Connection(this.server)
  }

  /** Runs statements as one transaction, and returns the rows of the last. */
  async query<T = Row>(sql: string, params: readonly unknown[] = []): Promise<T[]> {
    const body: Schemas['QueryBody'] = { sql, params, max_rows: 100_000, no_history: true }
    const last = (await this.server.post<Schemas['Answers']>('/v1/query', body)).results?.at(-1)
    if (last?.truncated) throw new MiracleError('the result exceeds 100,000 rows or 64 MiB', '54000')
    return (last?.rows ?? []) as T[]
  }

  /** Appends records to topics, all or none. An unmet expectation is an error with status 409, and a conflict of events has the code 23505. */
  append(records: readonly NewRecord[], expect: readonly Expectation[] = []): Promise<Appended> {
    return this.server.post('/v1/append', { records, expect })
  }

  /**
   * Calls listener with a query's result and after each change, until the returned function is called. The listeners of all results that
   * a transaction changes are called in one task, so a page never shows half of it.
   */
  subscribe<T = Row>(sql: string, params: readonly unknown[], listener: (state: Live<T>) => void): () => void {
    return this.connection.subscribe(sql, params, listener as (state: Live) => void)
  }

  /** Yields each event of a query over a keyed stream once and in order, and then waits for more. While no server answers, it waits too. */
  async *follow<T = Row>(sql: string, params: readonly unknown[] = [], { after, signal, onCaughtUp }: FollowOptions = {}): AsyncGenerator<Event<T>> {
    const follower = new AbortController()
    const abort = () => follower.abort()
    this.followers.add(follower)
    signal?.addEventListener('abort', abort)
    try {
      if (!signal?.aborted) yield* follow(this.server, sql, params, after || '0/0', follower.signal, onCaughtUp) as AsyncGenerator<Event<T>>
    } finally {
      signal?.removeEventListener('abort', abort)
      this.followers.delete(follower)
    }
  }

  /** Signs a browser in as a role. Running subscriptions begin again as that role. */
  async login(user: string, password: string): Promise<void> {
    await this.server.post('/v1/login', { user, password })
    this.connection.reset()
  }

  async logout(): Promise<void> {
    await this.server.post('/v1/logout', {})
    this.connection.reset()
  }

  /** Returns the role, and how it was authenticated. */
  async me(): Promise<{ user: string; by: 'machine' | 'password' | 'session' | 'token' | 'jwt' }> {
    return this.server.request((await this.server.leader()) + '/v1/me', {})
  }

  /** Ends all subscriptions and followers. */
  close(): void {
    for (const follower of this.followers) follower.abort()
    this.connection.close()
  }
}
