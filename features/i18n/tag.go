package i18n

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// tag is a locale's name: language, script and region in their usual case, and the keywords of the extension -u-.
type tag struct {
	parts    []string
	keywords map[string]string
}

// longForms are the keywords and values of ICU's own syntax, as in de@collation=phonebook.
var longForms = map[string]string{"collation": "co", "colnumeric": "kn", "colcasefirst": "kf", "colstrength": "ks", "colalternate": "ka", "colbackwards": "kb",
	"colnormalization": "kk", "phonebook": "phonebk", "traditional": "trad", "dictionary": "dict", "yes": "true", "no": "false", "non-ignorable": "noignore",
	"primary": "level1", "secondary": "level2", "tertiary": "level3", "quaternary": "level4", "identical": "identic", "numbers": "nu", "calendar": "ca"}

// parseTag reads a name of BCP 47, POSIX or ICU: de-AT-u-co-phonebk, de_AT.UTF-8, de@collation=phonebook.
func parseTag(name string) tag {
	name, modifiers, _ := strings.Cut(strings.ToLower(name), "@")
	name, _, _ = strings.Cut(name, ".")
	name, _, _ = strings.Cut(strings.ReplaceAll(name, "_", "-"), "-x-")
	name, extension, _ := strings.Cut(name, "-u-")
	t := tag{parts: strings.Split(name, "-"), keywords: map[string]string{}}
	for i, p := range t.parts[1:] {
		if len(p) == 4 {
			t.parts[i+1] = strings.ToUpper(p[:1]) + p[1:]
		} else {
			t.parts[i+1] = strings.ToUpper(p)
		}
	}
	key := ""
	for p := range strings.SplitSeq(extension, "-") {
		if len(p) == 2 {
			key, t.keywords[p] = p, "true"
		} else if p != "" {
			t.keywords[key] = p
		}
	}
	for m := range strings.SplitSeq(modifiers, ";") {
		if k, v, ok := strings.Cut(m, "="); ok {
			t.keywords[cmp.Or(longForms[k], k)] = cmp.Or(longForms[v], v)
		} else if script := map[string]string{"latin": "Latn", "cyrillic": "Cyrl"}[m]; script != "" {
			t.parts = slices.Insert(t.parts, 1, script)
		}
	}
	return t
}

// fallbacks lists the names that may stand for the tag, the most specific first: sr-Latn-BA, sr-Latn, sr-BA, sr.
func (t tag) fallbacks() (names []string) {
	for n := len(t.parts); n > 1; n-- {
		names = append(names, strings.Join(t.parts[:n], "-"))
	}
	if len(t.parts) > 2 {
		names = append(names, t.parts[0]+"-"+t.parts[2])
	}
	return append(names, t.parts[0])
}

// newCollator returns the collator of a locale, and the locale's canonical name.
func newCollator(locale string) (*collator, string, error) {
	t := parseTag(locale)
	if t.parts[0] == "" || t.parts[0] == "root" {
		t.parts[0] = "und"
	}
	names := t.fallbacks()
	i := slices.IndexFunc(names, func(name string) bool { return orderFiles()[name] != "" })
	if i < 0 {
		return nil, "", errs.SQL(codes.InvalidParameterValue, "locale %q is not known", locale).WithHint("pg_collation lists the locales, in colliculocale.")
	}
	file, canonical := orderFiles()[names[i]], names[i]
	if t.keywords["va"] == "posix" && canonical == "en-US" {
		file = orderFiles()["en-US-u-va-posix"]
	}
	if variant := t.keywords["co"]; variant != "" {
		if file = cmp.Or(orderFiles()[canonical+"@"+variant], orderFiles()[t.parts[0]+"@"+variant]); file == "" {
			return nil, "", errs.SQL(codes.FeatureNotSupported, "the collation type %q of locale %q is not supported", variant, locale)
		}
	}
	c := &collator{root: tableOf("root"), own: tableOf(file)}
	c.options = (options{backwards: c.own.backwards, shifted: c.own.shifted, normalizes: c.own.normalizes, strength: 3})
	if c.own.upperFirst {
		c.caseFirst = "upper"
	}
	separator := "-u-"
	for _, key := range slices.Sorted(maps.Keys(t.keywords)) {
		if !c.set(key, t.keywords[key]) {
			return nil, "", errs.SQL(codes.FeatureNotSupported, "the option %s-%s of locale %q is not supported", key, t.keywords[key], locale).
				WithHint("The options are co, ka, kb, kf, kk, kn and ks.")
		}
		canonical, separator = strings.TrimSuffix(canonical+separator+key+"-"+t.keywords[key], "-true"), "-"
	}
	return c, canonical, nil
}

// set applies a keyword of UTS #35 and reports whether it is known.
func (o *options) set(key, value string) bool {
	if flag := map[string]*bool{"kn": &o.numeric, "kb": &o.backwards, "kk": &o.normalizes}[key]; flag != nil {
		*flag = value == "true"
		return *flag || value == "false"
	}
	switch key {
	case "ka":
		o.shifted = value == "shifted"
		return o.shifted || value == "noignore"
	case "kf":
		o.caseFirst = strings.TrimPrefix(value, "false")
		return value == "upper" || value == "lower" || value == "false"
	case "ks":
		o.strength = 1 + slices.Index([]string{"level1", "level2", "level3", "level4", "identic"}, value)
		return o.strength > 0
	}
	return key == "co" || key == "va" && value == "posix" || key == "kc" && value == "false"
}
