// The page's one connection for live results.

import { Client } from '../../../../clients/typescript/src/index'
import { exact } from './api'
import type { Cell, Column } from './api'
import { root } from './root'

export const client = new Client({ url: location.origin + root, parse: (text) => JSON.parse(text, exact) })

/** cells returns a row's values in the order of its columns. Only json columns keep the digits that exact has preserved. */
export function cells(row: Record<string, Cell>, columns: readonly Column[]): Cell[] {
  return columns.map(({ name, type }) => (typeof row[name] === 'object' && !type.startsWith('json') ? (JSON.parse(JSON.stringify(row[name])) as Cell) : row[name]))
}
