// A topic's records as rows of a grid.

import { exact, isObject, request, send } from '../lib/api'
import type { Cell, Column } from '../lib/api'

export interface TopicRecord {
  topic: string
  partition: number
  offset: number
  timestamp: string
  key?: string | null
  key_base64?: string
  value?: Cell
  value_base64?: string
  headers?: Record<string, unknown>
}

export interface Place {
  partition?: number
  offset?: number
  /** an instant, in ISO 8601 */
  at?: string
  /** a part of the key or the value */
  search?: string
}

/** read gives the newest records, or those from a place on. */
export async function read(topic: string, place: Place, limit: number, signal?: AbortSignal): Promise<TopicRecord[]> {
  const q = new URLSearchParams({ limit: String(limit) })
  for (const [name, value] of Object.entries(place)) if (value !== undefined) q.set(name, String(value))
  const answer = await request(`/v1/topics/${encodeURIComponent(topic)}/records?${q}`, { signal })
  return (JSON.parse(await answer.text(), exact) as { records: TopicRecord[] }).records
}

export interface New {
  topic: string
  key?: string | null
  value: unknown
  headers?: Record<string, unknown>
}

export async function produce(record: New): Promise<{ position: string; records: { partition: number; offset: number }[] }> {
  return send('POST', '/v1/append', { records: [record] })
}

const mostFields = 40

/** table lays records out: their place, key and headers, and the fields of values that are objects. */
export function table(records: TopicRecord[], several: boolean): { columns: Column[]; rows: Cell[][] } {
  const fields = new Map<string, string>()
  let plain = false
  for (const r of records) {
    if (isObject(r.value)) {
      for (const [name, v] of Object.entries(r.value)) {
        if (v !== null && !fields.has(name) && fields.size < mostFields) fields.set(name, typeof v === 'number' ? 'number' : typeof v)
        else if (v === null && !fields.has(name) && fields.size < mostFields) fields.set(name, '')
      }
    } else plain = true
  }
  const keyed = records.some((r) => r.key != null || r.key_base64)
  const headed = records.some((r) => r.headers && Object.keys(r.headers).length)
  const columns: Column[] = [{ name: 'offset', type: 'bigint' }]
  if (several) columns.push({ name: 'partition', type: 'integer' })
  columns.push({ name: 'time', type: '' })
  if (keyed) columns.push({ name: 'key', type: '' })
  for (const [name, type] of fields) columns.push({ name, type: type === 'number' ? 'numeric' : '' })
  if (plain || !fields.size) columns.push({ name: 'value', type: '' })
  if (headed) columns.push({ name: 'headers', type: '' })
  const rows = records.map((r) => {
    const object = isObject(r.value) ? r.value : undefined
    const row: Cell[] = [r.offset]
    if (several) row.push(r.partition)
    row.push(clock(r.timestamp))
    if (keyed) row.push(r.key ?? r.key_base64 ?? null)
    for (const name of fields.keys()) row.push(object?.[name] ?? null)
    if (plain || !fields.size) row.push(object ? null : (r.value ?? r.value_base64 ?? null))
    if (headed) row.push(r.headers ?? null)
    return row
  })
  return { columns, rows }
}

/** clock writes an instant as this place's clocks show it. */
export function clock(iso: string): string {
  const d = new Date(iso)
  const two = (n: number, width = 2) => String(n).padStart(width, '0')
  const day = `${d.getFullYear()}-${two(d.getMonth() + 1)}-${two(d.getDate())}`
  return `${day} ${two(d.getHours())}:${two(d.getMinutes())}:${two(d.getSeconds())}.${two(d.getMilliseconds(), 3)}`
}
