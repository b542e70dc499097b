package schemas

import (
	"cmp"
	"context"

	"github.com/miracledb/miracledb/internal/schema"
)

// Config is the configuration of a subject, or of all. A zero field is not set.
type Config struct {
	Level schema.Level `json:"compatibilityLevel,omitempty"`
	// Normalize treats every request for the subject as if it had the parameter normalize=true.
	Normalize *bool `json:"normalize,omitempty"`
}

// or fills the fields that c does not set from other.
func (c Config) or(other Config) Config {
	return Config{cmp.Or(c.Level, other.Level), cmp.Or(c.Normalize, other.Normalize)}
}

// config is what is set for a subject itself, or for all ("").
func (s *state) config(name string) Config {
	if name == "" {
		return Config{s.level, s.normalize}
	}
	if x := s.subjects[name]; x != nil {
		return Config{x.level, x.normalize}
	}
	return Config{}
}

func (s *state) normalizes(name string) bool {
	normalize := s.config(name).or(s.config("")).Normalize
	return normalize != nil && *normalize
}

// Config returns the configuration of a subject, or of all ("").
func (s *Store) Config(ctx context.Context, name string, orGlobal bool) (Config, error) {
	st, done, err := s.read(ctx)
	if err != nil {
		return Config{}, err
	}
	defer done()
	c := st.config(name)
	if orGlobal {
		c = c.or(st.config(""))
	}
	if c == (Config{}) {
		return c, refuse(CodeLevelNotSet, "Subject '%s' does not have subject-level compatibility configured", name)
	}
	return c, nil
}

// SetConfig changes the fields that c sets; the zero Config removes the configuration. It returns the previous one.
func (s *Store) SetConfig(ctx context.Context, name string, c Config) (before Config, err error) {
	if c.Level != "" && !c.Level.Known() {
		return before, refuse(CodeInvalidLevel, "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive")
	}
	if name != "" {
		if err := checkSubject(name); err != nil {
			return before, err
		}
	}
	err = s.write(ctx, func(st *state) ([]entry, error) {
		if err := st.writable(name); err != nil {
			return nil, err
		}
		before = st.config(name)
		var v any
		if merged := c.or(before); c != (Config{}) {
			v = configValue{name, merged.Level, merged.Normalize}
		} else if before == (Config{}) {
			return nil, refuse(CodeSubjectNotFound, "Subject '%s' not found.", name)
		}
		e, err := encode(settingKey(keyConfig, name), v)
		return []entry{e}, err
	})
	return before, err
}
