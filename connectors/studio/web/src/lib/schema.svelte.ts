// What the database has, as the tree, completion and pages see it.

import { request } from './api'

export type Kind = 'table' | 'stream' | 'materialized view' | 'view' | 'raw' | 'rejected' | 'sequence'

export interface RelationColumn {
  name: string
  type: string
  not_null?: boolean
  key?: boolean
  default?: string
  comment?: string
}

export interface Reference {
  name: string
  columns: string[]
  schema: string
  table: string
  referred: string[]
}

export interface Relation {
  schema: string
  name: string
  kind: Kind
  columns: RelationColumn[] | null
  key?: string[]
  topic?: string
  query?: string
  comment?: string
  indexes?: { name: string; columns: string[]; unique?: boolean }[]
  references?: Reference[]
  reads?: string[]
  internal?: boolean
  rows?: number
  bytes?: number
  /** when a row changed last */
  changed?: string
  rejected?: number
  /** how far a live view is behind the log */
  lag_ms?: number
  /** why a live view follows no more */
  stopped?: string
}

let relations = $state.raw<Relation[]>([])
let definitions = $state.raw<Relation[]>([])
const state = $state({ loaded: false, rate: -1 })

export const schema = {
  /** without the server's own topics; moves with every measure */
  get relations(): Relation[] {
    return relations
  },
  /** the same, but moves only when a definition changes */
  get definitions(): Relation[] {
    return definitions
  },
  get loaded(): boolean {
    return state.loaded
  },
  /** records a second, over all streams; below 0 while it is not known */
  get rate(): number {
    return state.rate
  },
  /** records a second that a stream takes */
  rateOf(r: { schema: string; name: string }): number {
    return rates.get(r.schema + '.' + r.name) ?? 0
  },
  find(schema: string, name: string): Relation | undefined {
    return relations.find((r) => r.schema === schema && r.name === name)
  },
}

let shape = ''
// The last counts, the oldest first: a rate over some seconds does not jump.
let counted: { at: number; records: Map<string, number> }[] = []
let rates = $state.raw(new Map<string, number>())

/** refresh reads the schema and its measures. */
export async function refresh(): Promise<void> {
  const answer = await request('/v1/schema')
  const body = (await answer.json()) as { relations: Relation[] }
  relations = body.relations.filter((r) => !r.internal)
  const next = JSON.stringify(relations.map((r) => [r.schema, r.name, r.kind, r.columns]))
  if (next !== shape) {
    shape = next
    definitions = relations
  }
  const at = performance.now()
  const records = new Map<string, number>()
  const flow = new Map<string, number>()
  for (const r of relations) {
    if (r.kind !== 'stream' && r.kind !== 'raw') continue
    const name = r.schema + '.' + r.name
    records.set(name, r.rows ?? 0)
    const before = counted[0]?.records.get(name)
    if (before !== undefined) flow.set(name, Math.max(0, (((r.rows ?? 0) - before) / (at - counted[0].at)) * 1000))
  }
  rates = flow
  if (counted.length && at - counted[0].at > 900) state.rate = [...flow.values()].reduce((sum, r) => sum + r, 0)
  counted = [...counted.slice(-2), { at, records }]
  state.loaded = true
}

/** quoted writes a name as SQL needs it. */
export function quoted(name: string): string {
  return /^[a-z_][a-z0-9_]*$/.test(name) && !reserved.has(name) ? name : '"' + name.replaceAll('"', '""') + '"'
}

/** full writes a relation's name, with its schema where that is needed. */
export function full(r: { schema: string; name: string }): string {
  return r.schema === 'public' ? quoted(r.name) : quoted(r.schema) + '.' + quoted(r.name)
}

// PostgreSQL's reserved words that people use as names.
const reserved = new Set(
  ('all analyse analyze and any array as asc asymmetric both case cast check collate column constraint create current_date ' +
    'current_role current_time current_timestamp current_user default deferrable desc distinct do else end except false fetch for ' +
    'foreign from grant group having in initially intersect into lateral leading limit localtime localtimestamp not null offset on ' +
    'only or order placing primary references returning select session_user some symmetric table then to trailing true union ' +
    'unique user using variadic when where window with').split(' '),
)
