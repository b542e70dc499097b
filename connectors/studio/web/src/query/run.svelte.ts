// One run of one text: its answers as they arrive, and how it ended.

import { ServerError, ask } from '../lib/api'
import { follow } from '../lib/follow'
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

// A live answer is read whole at each change.
const mostLive = 5_000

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
    if (this.running) this.abort.abort()
  }

  /** live: the answer is kept up with the database */
  live = $state(false)
  /** changed rows a second, while live */
  rate = $state(0)
  /** how many milliseconds the page is behind the database, while live */
  behind = $state(0)
  /** says that the server is away, while live */
  waiting = $state(false)
  /** the rows that have just changed, by their index */
  changed = $state.raw(new Set<number>())

  /** follow asks again whenever the database has changed, and marks the rows that are new. */
  async follow(): Promise<void> {
    if (this.live) return
    this.live = true
    let known = new Set(this.answers[0]?.rows.map((r) => JSON.stringify(r)))
    let first = !this.answers.length
    await follow(
      () => this.live,
      async (since) => {
        const next: Answer = { columns: [], rows: [] }
        await ask(
          { sql: this.sql, max_rows: mostLive, as_of: this.asOf, no_history: true },
          {
            columns: (columns) => (next.columns = columns),
            rows: (rows) => next.rows.push(...rows),
            end: (stats) => (next.stats = stats),
          },
        )
        if (!this.live) return
        const before = this.answers[0]
        if (JSON.stringify(before?.columns) === JSON.stringify(next.columns)) next.columns = before.columns
        const now = performance.now()
        const changed = new Set<number>()
        const keys = next.rows.map((r) => JSON.stringify(r))
        keys.forEach((k, i) => known.has(k) || changed.add(i))
        known = new Set(keys)
        if (!first) this.changed = changed
        this.rate = this.rate * 0.7 + (changed.size / Math.max(0.2, (now - this.lastLive) / 1000)) * 0.3
        this.lastLive = now
        this.behind = now - since
        first = false
        this.fault = null
        this.answers = [next]
        this.arrived = next.rows.length
        this.running = false
      },
      (err) => {
        this.waiting = err !== null && !(err instanceof ServerError)
        if (err instanceof ServerError) {
          this.fault = err.fault
          this.live = this.running = false
        }
      },
    )
  }

  private lastLive = performance.now()
}
