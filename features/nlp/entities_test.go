package nlp

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/features/nlp/language"
)

// marked shows a text's entities as LABEL=entity.
func marked(text string) string {
	var out []string
	for _, e := range entitiesOf(text) {
		out = append(out, e.label+"="+text[e.from:e.to])
	}
	return strings.Join(out, "; ")
}

func checkEntities(t *testing.T, cases map[string]string) {
	t.Helper()
	for text, want := range cases {
		if got := marked(text); got != want {
			t.Errorf("%q\n got %s\nwant %s", text, got, want)
		}
	}
}

func TestNERPerson(t *testing.T) {
	checkEntities(t, map[string]string{
		"Yesterday Ada Lovelace met Charles Babbage in London.": "DATE=Yesterday; PERSON=Ada Lovelace; PERSON=Charles Babbage; PLACE=London",
		"Dr. Okonkwo called Mrs. van der Berg":                  "PERSON=Okonkwo; PERSON=van der Berg",
		"Please ask Angela Merkel's office.":                    "PERSON=Angela Merkel",
		"John F. Kennedy spoke in Berlin":                       "PERSON=John F. Kennedy; PLACE=Berlin",
		"Mark the date, and May the best win":                   "",
		"Will Smith will sing":                                  "PERSON=Will Smith",
		"Maria and Pedro are here":                              "PERSON=Maria; PERSON=Pedro",
	})
}

func TestNERDate(t *testing.T) {
	checkEntities(t, map[string]string{
		"due 2024-03-01 or 1.4.2024":         "DATE=2024-03-01; DATE=1.4.2024",
		"On March 3rd, 2025 and 4 April":     "DATE=March 3rd, 2025; DATE=4 April",
		"since 1998, and in 2001 again":      "DATE=1998; DATE=2001",
		"last week, 3 days ago, next Friday": "DATE=last week; DATE=3 days ago; DATE=next Friday",
		"Revenue of Q3 2024":                 "DATE=Q3 2024",
		"it may rain; you may 5 times":       "DATE=may 5",
		"at 14:30, 9am or 11:15 pm":          "TIME=14:30; TIME=9am; TIME=11:15 pm",
		"Tuesday, 5 November 2024":           "DATE=Tuesday, 5 November 2024",
	})
}

func TestNEROthers(t *testing.T) {
	checkEntities(t, map[string]string{
		"Write to ann.smith@example.com, see https://example.com/a?b=1.": "EMAIL=ann.smith@example.com; URL=https://example.com/a?b=1",
		"It costs $5.50, 20 euros or €3 million: 12.5% more":             "MONEY=$5.50; MONEY=20 euros; MONEY=€3 million; PERCENT=12.5%",
		"Acme Corp. and Siemens AG sued the Bank of America":             "ORG=Acme Corp; ORG=Siemens AG; ORG=Bank of America",
		"Google hired at Stanford University, not NASA":                  "ORG=Google; ORG=Stanford University; ORG=NASA",
		"from 10.0.0.1 call +49 30 123456 or (555) 123-4567":             "IP=10.0.0.1; PHONE=+49 30 123456; PHONE=(555) 123-4567",
		"She moved from New York to Paris, France":                       "PLACE=New York; PLACE=Paris; PLACE=France",
		"": "", "the quick brown fox": "",
	})
}

// FuzzEntities: entities lie within the text, in its order, and do not overlap.
func FuzzEntities(f *testing.F) {
	for _, s := range []string{"Dr. A. B. van", "may ", "Bank of", "$5 €", "J.", "O'", "in 1999", "Ångström von", "+1 22 33", "\xff"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		end := 0
		for _, e := range entitiesOf(text) {
			if e.from < end || e.to <= e.from || e.to > len(text) {
				t.Fatalf("%q: %+v after %d", text, e, end)
			}
			end = e.to
		}
		language.Of(text)
	})
}
