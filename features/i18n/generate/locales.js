// Writes locales.json.gz from Unicode CLDR, as Node's ICU has it: node generate/locales.js > locales.json.gz
'use strict';
const zlib = require('node:zlib');

const pinned = '48.0'; // Node 26 has it
if (process.versions.cldr !== pinned) throw new Error(`this Node has CLDR ${process.versions.cldr}, not ${pinned}`);

const letters = [...'abcdefghijklmnopqrstuvwxyz'];
const pairs = letters.flatMap(a => letters.map(b => a + b));
const codes = [...pairs, ...pairs.flatMap(p => letters.map(c => p + c))];
const canonical = tag => Intl.getCanonicalLocales(tag)[0];
const exists = tag => new Intl.ListFormat(tag).resolvedOptions().locale === tag;
const named = type => { const names = new Intl.DisplayNames('en', { type, fallback: 'none' }); return code => names.of(code); };

// names lists all locales. Intl cannot, so each language is tried with each script and region.
function names() {
  const regions = [...pairs.map(p => p.toUpperCase()).filter(r => canonical('und-' + r) === 'und-' + r), '001', '150', '419']
    .filter(named('region'));
  const scripts = 'Adlm Arab Beng Cyrl Deva Guru Hans Hant Latn Mtei Nkoo Olck Orya Telu Tfng Vaii'.split(' ');
  const languages = Intl.NumberFormat.supportedLocalesOf(codes).filter(l => !l.includes('-'));
  return languages.flatMap(l => [l, ...scripts.map(s => `${l}-${s}`).filter(exists)])
    .flatMap(l => [l, ...regions.map(r => `${l}-${r}`).filter(exists)]).sort();
}

const value = (parts, type) => parts.find(p => p.type === type)?.value ?? '';
const numeric = p => ['integer', 'group', 'decimal', 'fraction'].includes(p.type);

// style describes a number format. In its patterns # is the number and ¤ the currency.
function style(format, scale = 1) {
  const parts = format.formatToParts(123456789.5 / scale);
  const sizes = parts.filter(p => p.type === 'integer').map(p => [...p.value].length);
  const symbol = value(parts, 'currency'), number = parts.filter(numeric).map(p => p.value).join('');
  const pattern = sign => format.format(sign * 123456789.5 / scale).replace(number, '#').replace(symbol || /$^/, '¤');
  return [symbol, { patterns: [pattern(1), pattern(-1)], decimal: value(parts, 'decimal'), group: value(parts, 'group'),
    primary: sizes.length > 1 ? sizes.at(-1) : 0, secondary: sizes.at(-2) }];
}

// date returns the pattern of a style: {d} {dd} {M} {MM} {y} {yy} {E} {N}. N is the month's name in that style.
function date(locale, dateStyle) {
  const f = new Intl.DateTimeFormat(locale, { dateStyle, calendar: 'gregory', timeZone: 'UTC' });
  const at = (month, day) => f.formatToParts(new Date(Date.UTC(2023, month, day)));
  const text = at(2, 5).map(p => {
    const two = [...p.value].length === 2;
    switch (p.type) {
      case 'day': return two ? '{dd}' : '{d}';
      case 'month': return !/^\p{Nd}+$/u.test(p.value) ? '{N}' : two ? '{MM}' : '{M}';
      case 'year': return two ? '{yy}' : '{y}';
      case 'weekday': return '{E}';
      default: return p.value;
    }
  }).join('');
  const out = { text };
  if (text.includes('{N}')) out.months = [...Array(12).keys()].map(m => value(at(m, 5), 'month'));
  if (text.includes('{E}')) out.days = [...Array(7).keys()].map(d => value(at(0, d + 1), 'weekday')); // from Sunday
  return out;
}

const money = (locale, currency) => new Intl.NumberFormat(locale, { style: 'currency', currency, minimumFractionDigits: 1, maximumFractionDigits: 1 });
const currencies = {};
for (const currency of new Set([...Intl.supportedValuesOf('currency'), ...codes.slice(pairs.length).map(c => c.toUpperCase())
  .filter(named('currency'))].sort())) {
  const digits = new Intl.NumberFormat('en', { style: 'currency', currency }).resolvedOptions().maximumFractionDigits;
  currencies[currency] = { symbol: style(money('en', currency))[0], digits };
}

// describe returns a locale's rules. Currencies have one style for codes, one for signs, and exceptions.
function describe(locale) {
  const plain = new Intl.NumberFormat(locale);
  const l = {
    zero: plain.format(0), least: [1e3, 1e4, 1e5, 1e6].findIndex(n => plain.formatToParts(n).some(p => p.type === 'group')) + 1,
    number: style(plain)[1], percent: style(new Intl.NumberFormat(locale, { style: 'percent', minimumFractionDigits: 1 }), 100)[1],
    code: style(money(locale, 'XXA'))[1], symbols: {}, exceptions: {},
    dates: Object.fromEntries(['short', 'medium', 'long', 'full'].map(s => [s, date(locale, s)])),
  };
  const before = l.code.patterns[0].indexOf('¤') < l.code.patterns[0].indexOf('#');
  for (const [code, { symbol: usual }] of Object.entries(currencies)) {
    const [symbol, own] = style(money(locale, code));
    if (symbol !== usual) l.symbols[code] = symbol;
    const kind = (before ? /\p{S}$/u : /^\p{S}/u).test(symbol) ? 'sign' : 'code';
    l[kind] ??= own;
    if (JSON.stringify(own) !== JSON.stringify(l[kind])) l.exceptions[code] = own;
  }
  return l;
}

const out = { version: pinned, currencies, aliases: {}, locales: {}, rules: [] };
const known = new Map();
for (const name of names()) {
  for (const tag of new Intl.NumberFormat(name).format(0) === '0' ? [name] : [name, name + '-u-nu-latn']) {
    const rules = describe(tag), text = JSON.stringify(rules);
    if (!known.has(text)) known.set(text, out.rules.push(rules) - 1);
    out.locales[tag] = known.get(text);
  }
}
for (const code of codes) {
  if (!(code in out.locales) && canonical(code) in out.locales) out.aliases[code] = canonical(code);
}
process.stdout.write(zlib.gzipSync(JSON.stringify(out), { level: 9 }));
