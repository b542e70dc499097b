package row

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestDateFromCivilEqualsGo(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 200_000 {
		year, month, day := (r.IntN(12_000_000)-6_000_000)>>r.IntN(24), (r.IntN(4096)-2048)>>r.IntN(10), r.IntN(100)-30
		want := time.Date(year, time.Month(month), day, 0, 0, 0, 0, time.UTC).Unix() / 86_400
		if got := DateFromCivil(year, month, day); got != want {
			t.Fatalf("year %d, month %d, day %d is day %d, want %d", year, month, day, got, want)
		}
	}
}
