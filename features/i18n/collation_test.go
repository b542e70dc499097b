package i18n

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv"
)

// words hold what languages order in ways of their own.
var words = strings.Fields(`a A á à â ä å ã æ Ä Å aa Aa b B c C ch cz č ç d dz đ ð e é è ê ë ė f g ğ gy h ch chata i í î ï ı I İ ij j k l ll ł ľ m n ñ ng ny o ó ò ô ö ő
ø õ œ p q r ř s š ś sch ß ss t th þ u ú ü ű ů v w x y ý ÿ ŷ z ž ź ż zs cote côte coté côté Muller Müller Mueller Öl Ofen Zebra zebra Äpfel Apfel
Aarhus Århus Zürich co-op coop co_op 10 9 1 x-ray xray d'accord daccord
а б в г ґ д е ё ж з и і ї й к л м н о п р с т у ў ф х ц ч ш щ ъ ы ь э ю я α ά β γ ζ η ω ώ क ख ग अ आ あ ア か が カ 日 本 가 나 다 ا ب ت پ ث א ב ג`)

// locales whose order PostgreSQL's ICU is asked for; the numbers are of neighbours that stand the other way round, because the
// rules of golang.org/x/text are those of CLDR 23: docs/features/i18n.md.
var orders = map[string]int{"fr-CA": 2, "da": 8, "nb": 7, "fi": 1, "lv": 1, "hr": 1, "ru": 1, "uk": 1, "el": 1}

func TestCollationOrder(t *testing.T) {
	conn, err := pgx.Connect(t.Context(), testenv.Postgres(t))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(t.Context()) }()
	list := slices.Clone(words)
	slices.Sort(list)
	list = slices.Compact(list)
	for _, locale := range strings.Fields("und en de de-AT fr fr-CA es it pt nl sv da nb fi is pl cs sk hu ro tr lt lv et hr sl ru uk el") {
		rows, err := conn.Query(t.Context(), `SELECT w FROM unnest($1::text[]) w ORDER BY w COLLATE "`+locale+suffix+`"`, list)
		if err != nil {
			t.Fatal(err)
		}
		want, err := pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil {
			t.Fatalf("%s: %v", locale, err)
		}
		keys := map[string][]byte{}
		for _, w := range list {
			if keys[w], err = key(w, locale+suffix); err != nil {
				t.Fatal(err)
			}
		}
		got := slices.Clone(list)
		slices.SortFunc(got, func(a, b string) int { return bytes.Compare(keys[a], keys[b]) })
		var wrong []string
		for i := 1; i < len(want); i++ {
			if bytes.Compare(keys[want[i-1]], keys[want[i]]) > 0 {
				wrong = append(wrong, want[i-1]+" "+want[i])
			}
		}
		if len(wrong) != orders[locale] {
			t.Errorf("%s: PostgreSQL has %d pairs the other way round: %s", locale, len(wrong), strings.Join(wrong, ", "))
		}
	}
}
