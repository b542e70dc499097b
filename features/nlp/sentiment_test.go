package nlp

import (
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

func mood(t *testing.T, text string) float64 {
	t.Helper()
	v, err := sentiment(nil, []row.Value{row.NewText(text)})
	if err != nil || v.IsNull() {
		t.Fatalf("%q: %v %v", text, v, err)
	}
	return v.Float()
}

func TestSentimentPositive(t *testing.T) {
	for _, text := range []string{"I love this product, it works great!", "Thank you, that was a wonderful evening.", "good", "not bad at all", "Best\nsupport\never :)",
		"Service is excellent", "nice", "super fun", "ok", "Excellent espresso", "fantastic pasta", "lovely hotel in Amsterdam", "LOVE IT", "perfect"} {
		if m := mood(t, text); m <= 0.1 || m > 1 {
			t.Errorf("%q: %v", text, m)
		}
	}
}

func TestSentimentNegative(t *testing.T) {
	for _, text := range []string{"Terrible service, I want my money back.", "The screen broke and nobody helped me.", "This is not good.", "awful",
		"Food is terrible", "so bad", "I don’t like it", "wasn´t good", "horrible pizza", "worst hotel ever", "rude staff", "Bad sushi", "Terrible…never again", "ugh, nasty burrito"} {
		if m := mood(t, text); m >= -0.1 || m < -1 {
			t.Errorf("%q: %v", text, m)
		}
	}
	if m := mood(t, "The train leaves at nine."); m != 0 {
		t.Errorf("a plain sentence: %v", m)
	}
}
