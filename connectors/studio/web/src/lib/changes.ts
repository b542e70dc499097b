// The state of subscriptions and publications, read from their system views.

import { table } from './api'

export interface SubscribedTable {
  schema: string
  name: string
  state: string
  copied: number
  left: number | null
  differs: boolean
  alarm: string | null
}

export interface Subscription {
  name: string
  state: string
  lag_seconds: number | null
  retained_bytes: number | null
  error: string | null
  hint: string | null
  alarms: string[] | null
  tables: SubscribedTable[] | null
}

export interface Publication {
  name: string
  state: string
  format: string | null
  topic: string | null
  webhook: string | null
  lag_seconds: number | null
  changes: number | null
  pending: number | null
  waiting_dead_letters: number | null
  error: string | null
  tables: string[] | null
}

const subscriptions = `SELECT subscription AS name, pg_catalog.min(state) AS state, pg_catalog.max(lag_seconds) AS lag_seconds, pg_catalog.max(retained_bytes) AS retained_bytes,
  pg_catalog.min(error) AS error, pg_catalog.min(hint) AS hint, pg_catalog.array_agg(DISTINCT alarm) FILTER (WHERE alarm IS NOT NULL AND table_differs IS NOT TRUE) AS alarms,
  pg_catalog.json_agg(pg_catalog.json_build_object('schema', table_schema, 'name', table_name, 'state', table_state, 'copied', rows_copied, 'left', rows_left,
    'differs', table_differs, 'alarm', alarm) ORDER BY table_schema, table_name) FILTER (WHERE table_name IS NOT NULL) AS tables
FROM pg_catalog.miracledb_subscriptions GROUP BY subscription ORDER BY subscription`

const publications = `SELECT name, state, format, topic, webhook, lag_seconds, changes, pending, waiting_dead_letters, error,
  (SELECT pg_catalog.json_agg(tablename ORDER BY tablename) FROM pg_catalog.pg_publication_tables WHERE pubname = p.name) AS tables
FROM pg_catalog.miracledb_publications p ORDER BY name`

async function objects<T>(sql: string): Promise<T[]> {
  const { rows } = await table(`SELECT pg_catalog.row_to_json(r)::text FROM (${sql}) r`)
  return rows.map((r) => JSON.parse(String(r[0])) as T)
}

export interface Changes {
  subscriptions: Subscription[]
  publications: Publication[]
}

export async function readChanges(): Promise<Changes> {
  return { subscriptions: await objects<Subscription>(subscriptions), publications: await objects<Publication>(publications) }
}
