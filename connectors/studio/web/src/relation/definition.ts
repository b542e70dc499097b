// Relations as SQL text.

import { isNumeric, isTime } from '../lib/format'
import { full, quoted } from '../lib/schema.svelte'
import type { Relation } from '../lib/schema.svelte'

/** liveView proposes a view over a relation: counts, and an average where there is something to average. */
export function liveView(r: Relation): string {
  const columns = r.columns ?? []
  const by = columns.find((c) => /^(text|character|boolean)/.test(c.type) && !c.type.endsWith('[]') && !c.key) ?? columns[0]
  const measure = columns.find((c) => c !== by && isNumeric(c.type) && !/^(oid|money)/.test(c.type) && !c.key)
  const select = [quoted(by.name), 'count(*) AS total']
  if (measure) select.push(`round(avg(${quoted(measure.name)})${/^(real|double)/.test(measure.type) ? '::numeric' : ''}, 1) AS ${quoted('avg_' + measure.name)}`)
  const name = full({ schema: r.schema, name: `${r.name}_by_${by.name}` })
  return `CREATE MATERIALIZED VIEW ${name} AS
SELECT ${select.join(', ')}
FROM ${full(r)}
GROUP BY ${quoted(by.name)};`
}

/** most asks for a relation's rows, those with the greatest measure first. */
export function most(r: Relation, limit: number): string {
  const measure = r.columns?.find((c) => isNumeric(c.type) && !c.key)
  return `SELECT * FROM ${full(r)}${measure ? ` ORDER BY ${quoted(measure.name)} DESC` : ''} LIMIT ${limit}`
}

/** isTimeSeries reports whether a relation has a time as its first column, and a number. */
export function isTimeSeries(r: Relation): boolean {
  const columns = r.columns ?? []
  return columns.some((c) => isNumeric(c.type)) && isTime(columns[0].type)
}

/** newest asks for the latest rows of a time series. */
export function newest(r: Relation, limit: number): string {
  return `SELECT * FROM ${full(r)} ORDER BY 1 DESC LIMIT ${limit}`
}
