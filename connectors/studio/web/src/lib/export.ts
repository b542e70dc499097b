// Results as files.

import { request } from './api'
import type { Cell, Column } from './api'
import { isNumeric, text } from './format'

export interface Table {
  columns: Column[]
  rows: Cell[][]
}

/** csv writes a table as RFC 4180 has it. NULL is empty, an empty text is quoted. Spreadsheets do not take a text for a formula. */
export function csv(t: Table): string {
  const texts = t.columns.map((c) => !isNumeric(c.type))
  const field = (value: Cell, i: number): string => {
    if (value === null) return ''
    let s = text(value)
    if ((i < 0 || texts[i]) && /^(?: *[=+\-@]|[\t\r])/.test(s) && !/^[+-]?[\d.,]+$/.test(s)) s = "'" + s
    return s === '' || /[",\r\n]/.test(s) ? '"' + s.replaceAll('"', '""') + '"' : s
  }
  const lines = [t.columns.map((c) => field(c.name, -1)).join(',')]
  for (const row of t.rows) lines.push(row.map(field).join(','))
  return lines.join('\r\n') + '\r\n'
}

/** json writes a list of objects. A name that is there twice gets a number. */
export function json(t: Table): string {
  const names = distinct(t.columns)
  const rows = t.rows.map((row) => JSON.stringify(Object.fromEntries(row.map((v, i) => [names[i], v]))))
  return '[\n' + rows.join(',\n') + '\n]\n'
}

/** parquet has the server run a query again, read-only, and returns its rows as a file. */
export async function parquet(sql: string, asOf?: string): Promise<Blob> {
  const answer = await request('/v1/export', { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify({ sql, as_of: asOf }) })
  return answer.blob()
}

export function markdown(t: Table): string {
  const cell = (s: string) => s.replace(/[\\|<[\]]/g, '\\$&').replace(/\r?\n/g, '<br>')
  const line = (cells: string[]) => '| ' + cells.map(cell).join(' | ') + ' |'
  return [
    line(t.columns.map((c) => c.name)),
    line(t.columns.map((c) => (isNumeric(c.type) ? '---:' : '---'))),
    ...t.rows.map((r) => line(r.map((v) => (v === null ? '' : text(v))))),
  ].join('\n')
}

function distinct(columns: Column[]): string[] {
  const seen = new Set<string>()
  return columns.map((c) => {
    let name = c.name
    for (let n = 2; seen.has(name); n++) name = `${c.name}_${n}`
    seen.add(name)
    return name
  })
}

export function save(name: string, parts: BlobPart[], type: string): void {
  const link = document.createElement('a')
  link.href = URL.createObjectURL(new Blob(parts, { type }))
  link.download = name
  link.click()
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000)
}

/** copy works on pages without TLS too, where browsers have no clipboard. */
export async function copy(s: string): Promise<void> {
  if (navigator.clipboard) return navigator.clipboard.writeText(s)
  const area = document.createElement('textarea')
  area.value = s
  ;(document.querySelector('dialog[open]') ?? document.body).append(area)
  area.select()
  document.execCommand('copy')
  area.remove()
}
