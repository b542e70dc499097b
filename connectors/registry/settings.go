package registry

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log/schemas"
)

func (d *handler) compatible(r *http.Request) (any, error) {
	n := int32(0)
	if r.PathValue("version") != "" {
		var err error
		if n, err = version(r); err != nil {
			return nil, err
		}
	}
	p, err := readProposal(r)
	if err != nil {
		return nil, err
	}
	faults, err := d.store.Check(r.Context(), subject(r), n, p)
	if err != nil {
		return nil, err
	}
	answer := struct {
		Compatible bool     `json:"is_compatible"`
		Messages   []string `json:"messages,omitempty"`
	}{Compatible: len(faults) == 0}
	if is(r, "verbose") {
		answer.Messages = faults
	}
	return answer, nil
}

func (d *handler) level(r *http.Request) (any, error) {
	return d.store.Config(r.Context(), subject(r), is(r, "defaultToGlobal"))
}

// configBody is what PUT /config takes and answers.
type configBody struct {
	Level     schema.Level `json:"compatibility,omitempty"`
	Normalize *bool        `json:"normalize,omitempty"`
}

func (d *handler) setLevel(r *http.Request) (any, error) {
	var body struct {
		Level     schema.Level `json:"compatibility"`
		Normalize *bool

		Alias, ValidateFields, CompatibilityGroup, DefaultMetadata, OverrideMetadata, DefaultRuleSet, OverrideRuleSet json.RawMessage
	}
	if err := decode(r, &body); err != nil {
		return nil, err
	}
	for name, value := range map[string]json.RawMessage{"alias": body.Alias, "validateFields": body.ValidateFields, "compatibilityGroup": body.CompatibilityGroup,
		"defaultMetadata": body.DefaultMetadata, "overrideMetadata": body.OverrideMetadata, "defaultRuleSet": body.DefaultRuleSet, "overrideRuleSet": body.OverrideRuleSet} {
		if !slices.Contains([]string{"", "null", "false", `""`, "{}"}, string(value)) {
			return nil, bad(schemas.CodeOperationNotPermitted, "%s is not supported in a configuration", name)
		}
	}
	config := configBody{schema.Level(strings.ToUpper(string(body.Level))), body.Normalize}
	if config == (configBody{}) {
		config.Level = "?" // refused: taking a configuration back is DELETE
	}
	_, err := d.store.SetConfig(r.Context(), subject(r), schemas.Config(config))
	return config, err
}

func (d *handler) resetLevel(r *http.Request) (any, error) {
	return d.store.SetConfig(r.Context(), subject(r), schemas.Config{})
}

type modeBody struct {
	Mode schemas.Mode `json:"mode"`
}

func (d *handler) mode(r *http.Request) (any, error) {
	m, err := d.store.Mode(r.Context(), subject(r), is(r, "defaultToGlobal"))
	return modeBody{m}, err
}

func (d *handler) setMode(r *http.Request) (any, error) {
	var body modeBody
	if err := decode(r, &body); err != nil {
		return nil, err
	}
	body.Mode = schemas.Mode(strings.ToUpper(string(body.Mode)))
	if body.Mode == "" {
		body.Mode = "?" // refused: taking a mode back is DELETE
	}
	_, err := d.store.SetMode(r.Context(), subject(r), body.Mode, is(r, "force"))
	return body, err
}

func (d *handler) resetMode(r *http.Request) (any, error) {
	before, err := d.store.SetMode(r.Context(), subject(r), "", false)
	return modeBody{before}, err
}
