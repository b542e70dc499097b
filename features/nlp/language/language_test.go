package language

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestLanguageDetection(t *testing.T) {
	for text, want := range map[string]string{
		"Where is the nearest train station?":                  "en",
		"The shipment was late and nobody answered the phone.": "en",
		"Hello world":                 "en",
		"Thanks, works great":         "en",
		"Wo ist der nächste Bahnhof?": "de",
		"Das Paket kam zu spät, und niemand ging ans Telefon.":  "de",
		"Où est la gare la plus proche ?":                       "fr",
		"Le colis est arrivé en retard et personne ne répond.":  "fr",
		"¿Dónde está la estación más cercana?":                  "es",
		"El paquete llegó tarde y nadie contesta el teléfono":   "es",
		"Dov'è la stazione più vicina?":                         "it",
		"Il pacco è arrivato in ritardo e nessuno risponde":     "it",
		"Onde fica a estação mais próxima?":                     "pt",
		"A encomenda chegou atrasada e ninguém atende":          "pt",
		"Waar is het dichtstbijzijnde station?":                 "nl",
		"Het pakket kwam te laat en niemand neemt op":           "nl",
		"Var ligger närmaste station? Jag är försenad.":         "sv",
		"Hvor er den nærmeste station? Jeg er blevet forsinket": "da",
		"Hvor er nærmeste stasjon? Jeg har ikke mye tid.":       "no",
		"Missä on lähin asema? Minä olen myöhässä.":             "fi",
		"Gdzie jest najbliższa stacja? Nie mam czasu.":          "pl",
		"Kde je nejbližší nádraží? Nemám čas, děkuji.":          "cs",
		"Kde je najbližšia stanica? Ďakujem, nemám čas.":        "sk",
		"Hol van a legközelebbi állomás? Nem érek rá.":          "hu",
		"Unde este cea mai apropiată gară? Nu am timp.":         "ro",
		"En yakın istasyon nerede? Çok teşekkür ederim.":        "tr",
		"Di mana stasiun terdekat? Saya tidak punya waktu.":     "id",
		"Ga gần nhất ở đâu? Tôi không có thời gian.":            "vi",
		"Где находится ближайший вокзал? У меня нет времени.":   "ru",
		"Де знаходиться найближчий вокзал? Я не маю часу.":      "uk",
		"Къде е най-близката гара? Нямам време, благодаря.":     "bg",
		"Где је најближа станица? Немам времена, хвала.":        "sr",
		"أين أقرب محطة؟ ليس لدي وقت.":                           "ar",
		"نزدیک\u200cترین ایستگاه کجاست؟ من وقت ندارم.":          "fa",
		"निकटतम स्टेशन कहाँ है? मेरे पास समय नहीं है।":          "hi",
		"最寄りの駅はどこですか。":                                          "ja",
		"最近的车站在哪里？":                                             "zh",
		"가장 가까운 역은 어디입니까?":                                      "ko",
		"Πού είναι ο πλησιέστερος σταθμός;":                     "el",
		"איפה התחנה הקרובה?":                                    "he",
		"สถานีที่ใกล้ที่สุดอยู่ที่ไหน":                          "th",
		"नजिकको स्टेशन कहाँ छ? मेरो समय छैन।":                   "ne", "Food is terrible": "en",
		"": "", "42": "", "xkcd": "", "!?": "",
	} {
		if got := Of(text); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

var lingua = flag.String("lingua", "", "the folder cmd/language-testdata of github.com/pemistahl/lingua-go, for BenchmarkAccuracy")

// BenchmarkAccuracy measures the share of right answers on Lingua's test data, for the languages that Of knows.
func BenchmarkAccuracy(b *testing.B) {
	known := slices.Clone(trained().codes)
	for _, s := range scripts {
		known = append(known, s.language)
	}
	slices.Sort(known)
	for _, kind := range []string{"sentences", "word-pairs", "single-words"} {
		right, all := 0, 0
		for _, code := range slices.Compact(slices.Clone(known)) {
			text, err := os.ReadFile(filepath.Join(*lingua, kind, code+".txt"))
			if err != nil {
				continue
			}
			own, n, foreign, want := 0, 0, 0, strings.NewReplacer("nb", "no", "nn", "no").Replace(code)
			for line := range strings.Lines(string(text)) {
				if n++; Of(line) == want {
					own++
				}
				if code == "en" && Foreign(line) {
					foreign++
				}
			}
			if right, all = right+own, all+n; code == "en" {
				b.ReportMetric(100*float64(foreign)/float64(n), "%English-"+kind+"-foreign")
			}
			if kind == "sentences" && own*100 < n*97 {
				b.Logf("%s: %d of %d", code, own, n)
			}
		}
		b.ReportMetric(100*float64(right)/float64(max(all, 1)), "%"+kind)
	}
}
