// What can be drawn of a result, judged by its columns' types.

import type { Cell, Column } from '../lib/api'
import { isNumeric, isTime, text } from '../lib/format'

export type Shape = 'bars' | 'lines'

export interface Choice {
  shape: Shape
  /** the column along the axis */
  x: number
  /** the columns that are drawn */
  y: number[]
  /** the column whose values each get a line of y[0]; absent or -1: none */
  split?: number
}

/** choose picks a chart, with a line for each text where times repeat; undefined when no column has numbers. */
export function choose(columns: Column[], rows: Cell[][]): Choice | undefined {
  const numbers = columns.flatMap((c, i) => (isNumeric(c.type) ? [i] : []))
  if (!numbers.length) return undefined
  const time = columns.findIndex((c) => isTime(c.type))
  const label = columns.findIndex((c) => /^(text|character)/.test(c.type))
  const split = time >= 0 && label >= 0 && new Set(rows.map((r) => r[time])).size < rows.length ? label : -1
  if (time >= 0) return { shape: 'lines', x: time, y: numbers.slice(0, 4), split }
  const name = columns.findIndex((c) => !isNumeric(c.type))
  if (name >= 0) return { shape: 'bars', x: name, y: [numbers[0]] }
  return numbers.length > 1 ? { shape: 'lines', x: numbers[0], y: numbers.slice(1, 5) } : { shape: 'bars', x: -1, y: numbers }
}

export const mostLines = 12

export interface Lines {
  names: string[]
  /** the axis, then each line: null is a gap, and undefined a place at which only other lines have a point */
  data: (number | null | undefined)[][]
  /** how many lines there would be without mostLines */
  all: number
}

/** linesOf lays rows out along the axis. */
export function linesOf(columns: Column[], rows: Cell[][], { x, y, split = -1 }: Choice): Lines {
  const finite = (n: number) => (Number.isFinite(n) ? n : null)
  const value = (v: Cell) => (v === null ? null : finite(Number(text(v))))
  const place = (v: Cell) => (v !== null && isTime(columns[x].type) ? finite(Date.parse(text(v).replace(' ', 'T').replace(/(:\d\d(?:\.\d+)?[+-]\d\d)$/, '$1:00')) / 1000) : value(v))
  const points = rows.flatMap((row) => (place(row[x]) === null ? [] : [{ at: place(row[x])!, row }])).sort((a, b) => a.at - b.at)
  if (split < 0) return { names: y.map((i) => columns[i].name), data: [points.map((p) => p.at), ...y.map((i) => points.map((p) => value(p.row[i])))], all: y.length }
  const all = [...new Set(points.map((p) => text(p.row[split])))].sort()
  const names = all.slice(0, mostLines)
  const [axis, ...lines]: Lines['data'] = [[], ...names.map(() => [])]
  for (const p of points) {
    const line = lines[names.indexOf(text(p.row[split]))]
    if (!line) continue
    if (axis.at(-1) !== p.at || line.length === axis.length) axis.push(p.at)
    line[axis.length - 1] = value(p.row[y[0]])
  }
  for (const line of lines) line.length = axis.length
  return { names, data: [axis, ...lines], all: all.length }
}
