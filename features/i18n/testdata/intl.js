// Writes what JavaScript's Intl answers for a seeded sample: node intl.js [SEED [LOCALES]] > intl.txt
'use strict';
let [seed = 1, count = 250] = process.argv.slice(2).map(Number);
const random = n => (seed = seed * 48271 % 2147483647) % n;
const pick = list => list[random(list.length)];
const all = Object.keys(JSON.parse(require('node:zlib').gunzipSync(require('node:fs').readFileSync(__dirname + '/../locales.json.gz'))).locales);
const number = () => pick(['', '-']) + (1 + random(10 ** (1 + random(9)))) + pick(['', '.5', '.' + random(100) + '7']);
const line = (...cells) => console.log(cells.join('\t'));
for (const l of ['es-US', 'es-MX', 'en-SG', 'my', 'ar-EG', 'de-CH', 'hi', 'pt-CV', 'de-JP', ...Array.from({ length: count }, () => pick(all))]) {
  for (const n of [number(), number()]) line('number', l, n, new Intl.NumberFormat(l, { maximumFractionDigits: 3 }).format(n));
  const n = number();
  line('percent', l, n, new Intl.NumberFormat(l, { style: 'percent', maximumFractionDigits: 3 }).format(n));
  for (const currency of [pick(['EUR', 'USD', 'MXN', 'CVE']), pick(['JPY', 'CHF', 'LYD']), pick(Intl.supportedValuesOf('currency'))]) {
    const n = number();
    line(currency, l, n, new Intl.NumberFormat(l, { style: 'currency', currency }).format(n));
  }
  for (const dateStyle of ['short', 'medium', 'long', 'full']) {
    const day = new Date(random(40000) * 864e5);
    line(dateStyle, l, day.toISOString().slice(0, 10), new Intl.DateTimeFormat(l, { dateStyle, calendar: 'gregory', timeZone: 'UTC' }).formatToParts(day)
      .map(p => p.value).join('')); // format() replaces ICU's narrow spaces
  }
}
