// Writes locales.json from Node's copy of Unicode CLDR: node locales.js > locales.json
'use strict';
const names = `af am ar ar-EG ar-SA az be bg bn bs ca cs cy da de de-AT de-CH el en en-AU en-CA en-GB en-IE en-IN en-NZ en-ZA es es-AR es-CL es-CO
es-MX et eu fa fi fil fr fr-BE fr-CA fr-CH ga gl gu he hi hr hu hy id is it it-CH ja ka kk km kn ko lt lv mk ml mn mr ms my nb ne nl nl-BE nn pa
pl pt pt-PT ro ru si sk sl sq sr sv sw ta te th tr uk ur uz vi zh zh-HK zh-TW zu`.split(/\s+/);
const currencies = `AED ARS AUD BDT BGN BHD BRL CAD CHF CLP CNY COP CZK DKK DZD EGP EUR GBP GEL HKD HUF IDR ILS INR IQD ISK JOD JPY KES KRW KWD KZT
LKR MAD MXN MYR NGN NOK NPR NZD OMR PEN PHP PKR PLN QAR RON RSD RUB SAR SEK SGD THB TND TRY TWD UAH USD UYU VND XAF XOF ZAR`.split(/\s+/);

const value = (parts, type) => parts.find(p => p.type === type)?.value ?? '';
const symbol = (locale, currency) => value(new Intl.NumberFormat(locale, { style: 'currency', currency }).formatToParts(1), 'currency');

// pattern puts # for the number of a text made by a number format, and ¤ for the currency.
function pattern(format, n) {
  let out = '', number = false;
  for (const p of format.formatToParts(n)) {
    if (['integer', 'group', 'decimal', 'fraction'].includes(p.type)) { if (!number) out += '#'; number = true; continue; }
    out += p.type === 'currency' ? '¤' : p.value;
  }
  return out;
}

// marks gives the separators of a number format and the size of the groups beyond the first.
function marks(format) {
  const parts = format.formatToParts(123456789.5);
  return { decimal: value(parts, 'decimal'), group: value(parts, 'group'),
    secondary: parts.filter(p => p.type === 'integer').map(p => [...p.value].length).at(-2) };
}

// date gives the pattern of a style: {d} {dd} {M} {MM} {y} {yy} {E} {N}, N being the month's name in that style.
function date(locale, style) {
  const f = new Intl.DateTimeFormat(locale + '-u-ca-gregory', { dateStyle: style, timeZone: 'UTC' });
  const at = (month, day) => f.formatToParts(new Date(Date.UTC(2023, month, day)));
  const digits = s => [...s].every(c => /\p{Nd}/u.test(c));
  const months = [...Array(12).keys()].map(m => value(at(m, 5), 'month'));
  const text = at(2, 5).map(p => {
    switch (p.type) {
      case 'day': return [...p.value].length === 2 ? '{dd}' : '{d}';
      case 'month': return !digits(p.value) ? '{N}' : [...p.value].length === 2 ? '{MM}' : '{M}';
      case 'year': return [...p.value].length === 2 ? '{yy}' : '{y}';
      case 'weekday': return '{E}';
      default: return p.value;
    }
  }).join('');
  const out = { text };
  if (text.includes('{N}')) out.months = months;
  if (text.includes('{E}')) out.days = [...Array(7).keys()].map(d => value(at(0, d + 1), 'weekday')); // from Sunday
  return out;
}

const out = { version: 'CLDR ' + process.versions.cldr, currencies: {}, locales: {} };
for (const c of currencies) {
  const digits = new Intl.NumberFormat('en', { style: 'currency', currency: c }).resolvedOptions().maximumFractionDigits;
  out.currencies[c] = { symbol: symbol('en', c), digits };
}
for (const locale of names) {
  const n = new Intl.NumberFormat(locale, { maximumFractionDigits: 3 });
  const parts = n.formatToParts(123456789.5);
  const groups = parts.filter(p => p.type === 'integer').map(p => [...p.value].length);
  const money = (currency, v) => pattern(new Intl.NumberFormat(locale, { style: 'currency', currency }), v);
  const percent = new Intl.NumberFormat(locale, { style: 'percent' });
  const l = {
    zero: n.format(0), primary: groups.at(-1),
    plain: marks(n), amount: marks(new Intl.NumberFormat(locale, { style: 'currency', currency: 'EUR' })),
    share: marks(new Intl.NumberFormat(locale, { style: 'percent', minimumFractionDigits: 1 })),
    least: n.formatToParts(1234).some(p => p.type === 'group') ? 1 : 2, // digits before the first separator
    negative: pattern(n, -1),
    money: [money('EUR', 1), money('EUR', -1)], code: [money('XXA', 1), money('XXA', -1)],
    percent: [pattern(percent, 1), pattern(percent, -1)],
    dates: Object.fromEntries(['short', 'medium', 'long', 'full'].map(s => [s, date(locale, s)])),
    symbols: Object.fromEntries(currencies.map(c => [c, symbol(locale, c)]).filter(([c, s]) => s !== out.currencies[c].symbol)),
  };
  out.locales[locale] = l;
}
console.log(JSON.stringify(out, null, 0).replaceAll('"},"', '"},\n"'));
