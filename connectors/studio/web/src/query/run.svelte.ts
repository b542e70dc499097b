// One run of one text: its answers as they arrive, and how it ended.

import { ServerError, ask } from '../lib/api'
import { follow } from '../lib/follow'
import { cells, client } from '../lib/live'
import { statements } from '../lib/sqltext'
import type { Cell, Column, Fault, Notice, Stats } from '../lib/api'

export interface Answer {
  columns: Column[]
  /** grows in place; Run.rows tells how far */
  rows: Cell[][]
  stats?: Stats
}

// The most rows that a page holds: more than anybody scrolls through, and a few hundred megabytes.
const mostRows = 1_000_000

// A live answer is compared whole with the one before, at most once in so many milliseconds.
const mostLive = 5_000
const redraw = 100

export class Run {
  answers = $state.raw<Answer[]>([])
  /** rows that have arrived, over all answers */
  arrived = $state(0)
  running = $state(true)
  fault = $state.raw<Fault | null>(null)
  notices = $state.raw<Notice[]>([])
  canceled = $state(false)
  /** how long the server and the way took, until the end */
  ms = $state(0)
  readonly began = performance.now()
  private readonly abort = new AbortController()

  constructor(
    readonly sql: string,
    /** where sql stands in the editor's text */
    readonly from: number,
    readonly asOf?: string,
  ) {}

  /** start runs the text. Only a run that the user has asked for may change anything, and only that enters the history. */
  async start(byUser = false): Promise<void> {
    let last: Answer | undefined
    try {
      await ask(
        { sql: this.sql, max_rows: mostRows, as_of: this.asOf, writes: byUser, no_history: !byUser },
        {
          columns: (columns) => {
            last = { columns, rows: [] }
            this.answers = [...this.answers, last]
          },
          rows: (rows) => {
            for (const row of rows) last!.rows.push(row)
            this.arrived += rows.length
          },
          end: (stats) => {
            const done = { ...last!, stats }
            this.answers = this.answers.map((a) => (a === last ? done : a))
          },
          notice: (notice) => (this.notices = [...this.notices, notice]),
        },
        this.abort.signal,
      )
    } catch (err) {
      if (this.abort.signal.aborted) this.canceled = true
      else if (err instanceof ServerError) this.fault = err.fault
      else this.fault = { message: 'The server did not answer.', hint: 'It may be restarting. The text is kept: run it again in a moment.' }
    }
    this.running = false
    this.ms = performance.now() - this.began
  }

  /** statementOf returns the text that gives an answer by itself, or all of it where that cannot be told. */
  statementOf(answer: Answer): string {
    const spans = statements(this.sql)
    const alone = spans.length === this.answers.length && !this.answers.some((a) => /^(SET|RESET|ROLLBACK|BEGIN|START)/.test(a.stats?.command ?? ''))
    const span = alone ? spans[this.answers.indexOf(answer)] : undefined
    return span ? this.sql.slice(span.from, span.to) : this.sql
  }

  cancel(): void {
    this.live = false
    this.unsubscribe()
    if (this.running) this.abort.abort()
  }

  /** live: the answer is kept up with the database */
  live = $state(false)
  /** changed rows a second, while live */
  rate = $state(0)
  /** why the query is repeated instead of subscribed to, while live */
  polled = $state('')
  /** says that the server is away, while live */
  waiting = $state(false)
  /** the rows that have just changed, by their index */
  changed = $state.raw(new Set<number>())

  /** follow subscribes to the query. */
  follow(): void {
    if (this.live) return
    this.live = true
    this.polled = ''
    if (this.asOf || this.arrived > mostLive) return void this.poll('the result is large, or of the past')
    let draw: (() => void) | undefined
    const timer = setInterval(() => {
      if (draw && !document.hidden) draw()
      else this.measure(0)
    }, redraw)
    const end = client.subscribe<Record<string, Cell>>(this.sql, [], ({ status, rows, columns, error }) => {
      this.waiting = status === 'reconnecting'
      if (error) return void this.poll(error.message)
      if (status !== 'live') return
      draw = () => {
        draw = undefined
        this.show({ columns: [...columns], rows: rows.slice(0, mostLive).map((row) => cells(row, columns)), stats: { truncated: rows.length > mostLive } })
      }
      if (this.running) draw()
    })
    this.unsubscribe = () => {
      clearInterval(timer)
      end()
    }
  }

  /** poll asks again whenever the database has changed. It is for what the server refuses to follow, such as a sharded stream. */
  private poll(reason: string): Promise<void> {
    this.unsubscribe()
    this.polled = reason
    let on = true
    this.unsubscribe = () => (on = false)
    return follow(
      () => on,
      async () => {
        const next: Answer = { columns: [], rows: [] }
        await ask(
          { sql: this.sql, max_rows: mostLive, as_of: this.asOf, no_history: true },
          {
            columns: (columns) => (next.columns = columns),
            rows: (rows) => next.rows.push(...rows),
            end: (stats) => (next.stats = stats),
          },
        )
        if (on) this.show(next)
      },
      (err) => {
        this.waiting = err !== null && !(err instanceof ServerError)
        if (err instanceof ServerError) {
          this.fault = err.fault
          this.live = this.running = on = false
        }
      },
    )
  }

  /** show replaces the live answer, and marks the rows that are new. */
  private show(next: Answer): void {
    const before = this.answers[0]
    if (before) {
      if (JSON.stringify(before.columns) === JSON.stringify(next.columns)) next.columns = before.columns
      const known = new Set(before.rows.map((r) => JSON.stringify(r)))
      this.changed = new Set(next.rows.flatMap((r, i) => (known.has(JSON.stringify(r)) ? [] : [i])))
      this.measure(this.changed.size)
    }
    this.fault = null
    this.answers = [next]
    this.arrived = next.rows.length
    this.running = false
  }

  /** measure adds changed rows to the rate, which is an average over about two seconds. */
  private measure(rows: number): void {
    const now = performance.now()
    this.rate = this.rate * Math.exp((this.lastLive - now) / 2000) + rows / 2
    this.lastLive = now
  }

  private lastLive = performance.now()
  private unsubscribe = () => {}
}
