// Lines over time or numbers, by uPlot.

import uPlot from 'uplot'
import 'uplot/dist/uPlot.min.css'
import type { Column } from '../lib/api'
import { isTime } from '../lib/format'
import type { Lines } from './chart'

export function draw(box: HTMLElement, x: Column, y: { name: string; ink?: string }[], data: Lines['data']): uPlot {
  const css = getComputedStyle(document.documentElement)
  const colour = (name: string) => resolve(box, css.getPropertyValue(name))
  const axis = { stroke: colour('--dim'), grid: { stroke: colour('--line'), width: 1 }, ticks: { stroke: colour('--line'), width: 1 } }
  return new uPlot(
    {
      width: box.clientWidth,
      height: Math.max(120, box.clientHeight - 30),
      scales: { x: { time: isTime(x.type) } },
      axes: [axis, { ...axis, size: 64 }],
      series: [{ label: x.name }, ...y.map((s, n) => ({ label: s.name, stroke: s.ink && y.length <= 4 ? colour(s.ink) : `hsl(${(n * 150) % 360} 65% 48%)`, width: 1.5 }))],
    },
    data as uPlot.AlignedData,
    box,
  )
}

/** resolve gives the colour that a canvas understands: light-dark() is not one. */
function resolve(box: HTMLElement, colour: string): string {
  const probe = box.appendChild(document.createElement('i'))
  probe.style.color = colour
  const is = getComputedStyle(probe).color
  probe.remove()
  return is
}
