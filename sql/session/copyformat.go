package session

import (
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/settings"
)

// copyFormat validates the options of a COPY statement, and returns the data format that they describe. The defaults and rules are those of
// PostgreSQL's function ProcessCopyOptions.
func copyFormat(st *plan.Copy) (sql.CopyFormat, error) {
	f := sql.CopyFormat{Format: st.Format, Delimiter: '\t', Null: `\N`, Quote: '"'}
	if f.Format == "" {
		f.Format = "text"
	}
	switch f.Format {
	case "text", "binary":
	case "csv":
		f.Delimiter, f.Null = ',', ""
	default:
		return f, errs.SQL(codes.InvalidParameterValue, "COPY format %q not recognized", f.Format)
	}
	for name, value := range st.Options {
		if err := copyOption(&f, name, value); err != nil {
			return f, err
		}
	}
	if f.Escape == 0 {
		f.Escape = f.Quote
	}
	if f.Delimiter == '\n' || f.Delimiter == '\r' || strings.ContainsRune(f.Null, rune(f.Delimiter)) {
		return f, errs.SQL(codes.InvalidParameterValue, "COPY delimiter must not be a newline or appear in the NULL specification")
	}
	return f, nil
}

// copyOption applies one option of COPY to f, whose Format must be set already.
func copyOption(f *sql.CopyFormat, name, value string) error {
	one := func() (byte, error) {
		if len(value) != 1 {
			return 0, errs.SQL(codes.FeatureNotSupported, "COPY %s must be a single one-byte character", name)
		}
		return value[0], nil
	}
	csv := func() error {
		if f.Format != "csv" {
			return errs.SQL(codes.FeatureNotSupported, "COPY %s available only in CSV mode", name)
		}
		return nil
	}
	columns := func() (map[string]bool, error) {
		m := map[string]bool{}
		for _, c := range strings.Split(value, ",") {
			m[strings.TrimSpace(c)] = true
		}
		return m, csv()
	}
	var err error
	switch name {
	case "format", "freeze", "oids": // copyFormat has applied the format already. FREEZE and OIDS are ignored.
	case "delimiter":
		f.Delimiter, err = one()
	case "null":
		f.Null = value
	case "header":
		switch strings.ToLower(value) {
		case "", "true", "on", "1":
			f.Header = true
		case "match":
			f.Header, f.HeaderTest = true, true
		case "false", "off", "0":
		default:
			err = errs.SQL(codes.Syntax, "header requires a Boolean value or \"match\"")
		}
	case "quote":
		if f.Quote, err = one(); err == nil {
			err = csv()
		}
	case "escape":
		if f.Escape, err = one(); err == nil {
			err = csv()
		}
	case "force_quote":
		f.ForceQuote, err = columns()
	case "force_null":
		f.ForceNull, err = columns()
	case "force_not_null":
		f.ForceNotNull, err = columns()
	case "encoding":
		// The encoding is only validated, by the rule for client_encoding. No data is converted.
		if _, fault := settings.Lookup("client_encoding").Parse(value); fault != nil {
			err = errs.SQL(codes.InvalidParameterValue, "argument to option %q must be a valid encoding name", name).
				WithHint("Text is always UTF8: convert the file first, for example with iconv -t UTF-8.")
		}
	default:
		err = errs.SQL(codes.Syntax, "option %q not recognized", name)
	}
	return err
}
