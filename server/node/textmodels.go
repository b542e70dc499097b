package node

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
)

// TextModels names the models of ner() and sentiment(), each by a folder or a URL. KeyFile has the API key of the URLs.
type TextModels struct{ NER, Sentiment, KeyFile string }

// addTo adds the settings by which features/nlp knows the models.
func (m TextModels) addTo(settings map[string]string) map[string]string {
	settings["miracledb.ner_model"], settings["miracledb.sentiment_model"], settings["miracledb.text_model_key_file"] = m.NER, m.Sentiment, m.KeyFile
	return settings
}

func (m TextModels) validate() error {
	return errors.Join(validateModel("--ner-model", m.NER), validateModel("--sentiment-model", m.Sentiment))
}

func validateModel(flag, place string) error {
	if strings.Contains(place, "://") {
		if u, err := url.Parse(place); err != nil || !isWebURL(u) || u.User != nil {
			return errs.New(errs.Invalid, "%s must be a folder, or an http or https URL without a password", flag)
		}
		return nil
	}
	for _, file := range []string{"config.json", "vocab.txt", "model.safetensors"} {
		if _, err := os.Stat(filepath.Join(place, file)); place != "" && err != nil {
			return errs.New(errs.Invalid, "%s: the folder %q has no %s", flag, place, file)
		}
	}
	return nil
}
