package dicom

import (
	"encoding/json"
	"strings"

	"github.com/miracledb/miracledb/features/dicom/tag"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

func init() {
	expr.Register(expr.Feature{Name: "dicom", FirstOID: 15200, Functions: []expr.Definition{
		{Signature: "dicom_tags(bytea) jsonb", Scalar: tags},
		{Signature: "dicom_patient(bytea) jsonb", Scalar: summary(patientTags)},
		{Signature: "dicom_study(bytea) jsonb", Scalar: summary(studyTags)},
		{Signature: "dicom_series(bytea) jsonb", Scalar: summary(seriesTags)},
		{Signature: "dicom_frames(bytea) record", Set: frameRows, Columns: "frame int4, data bytea"},
		{Signature: "dicom_deidentify(bytea) bytea", Scalar: deidentifyValue},
		{Signature: "dicom_deidentify(bytea,text) bytea", Scalar: deidentifyValue},
		{Signature: "dicom_deidentify(bytea,text,text) bytea", Scalar: deidentifyValue},
	}})
}

func jsonb(v any) (row.Value, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return row.Null, err
	}
	return row.ParseText(row.T(row.JSONB), string(b))
}

func check(ctx *expr.Ctx) func() error {
	if ctx == nil {
		return nil
	}
	return ctx.Check
}

func tags(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
	m, err := header([]byte(args[0].Str()), check(ctx))
	if err != nil {
		return row.Null, err
	}
	return jsonb(m)
}

// header is a file's dataset in the JSON Model.
func header(b []byte, check func() error) (map[string]attribute, error) {
	f, err := open(b)
	if err != nil {
		return nil, err
	}
	return model(&cursor{form: f.form, data: f.data}, texts{}, check)
}

// The attributes of each level, named by their keywords.
var (
	patientTags = []tag.Tag{tag.PatientID, tag.PatientName, tag.PatientBirthDate, tag.PatientSex, tag.PatientAge, tag.PatientSize,
		tag.PatientWeight, tag.IssuerOfPatientID}
	studyTags = []tag.Tag{tag.StudyInstanceUID, tag.StudyID, tag.StudyDate, tag.StudyTime, tag.StudyDescription, tag.AccessionNumber,
		tag.ReferringPhysicianName, tag.ModalitiesInStudy, tag.InstitutionName}
	seriesTags = []tag.Tag{tag.SeriesInstanceUID, tag.SeriesNumber, tag.SeriesDate, tag.SeriesTime, tag.SeriesDescription, tag.Modality,
		tag.BodyPartExamined, tag.ProtocolName, tag.Manufacturer, tag.ManufacturerModelName, tag.Laterality}
)

// summary returns a file's values of a level under their keywords, as SQL reads them: dates and times in ISO 8601, names as
// "Family^Given". A missing value is null.
func summary(want []tag.Tag) func(*expr.Ctx, []row.Value) (row.Value, error) {
	return func(_ *expr.Ctx, args []row.Value) (row.Value, error) {
		out, err := summarize([]byte(args[0].Str()), want)
		if err != nil {
			return row.Null, err
		}
		return jsonb(out)
	}
}

func summarize(b []byte, want []tag.Tag) (map[string]any, error) {
	f, err := open(b)
	if err != nil {
		return nil, err
	}
	return f.summary(want)
}

func (f *file) summary(want []tag.Tag) (map[string]any, error) {
	out := map[string]any{}
	for _, t := range want {
		out[tag.Keyword(t)] = nil
	}
	var text texts
	err := f.walk(func(_ *cursor, e element) error {
		if e.tag == tag.SpecificCharacterSet {
			text = newTexts(trimUID(e.value))
		}
		for _, t := range want {
			if t == e.tag {
				out[tag.Keyword(t)] = plain(e, text)
			}
		}
		return nil
	})
	return out, err
}

// plain is a value as SQL casts it; several values are an array.
func plain(e element, text texts) any {
	list := values(e, text)
	for i, v := range list {
		switch v := v.(type) {
		case map[string]string:
			list[i] = v["Alphabetic"]
			if v["Alphabetic"] == "" {
				list[i] = v["Ideographic"]
			}
		case string:
			list[i] = isoTime(e.vr, v)
		}
	}
	switch len(list) {
	case 0:
		return nil
	case 1:
		return list[0]
	}
	return list
}

// isoTime writes the date 20261221 as 2026-12-21 and the time 101500.5 as 10:15:00.5; what is neither stays as it is.
func isoTime(vr, s string) string {
	if vr == "DA" && len(s) == 10 && s[4] == '.' && s[7] == '.' { // ACR-NEMA
		s = s[:4] + s[5:7] + s[8:]
	}
	digits, fraction, _ := strings.Cut(s, ".")
	if strings.Trim(digits, "0123456789") != "" {
		return s
	}
	switch {
	case vr == "DA" && len(s) == 8:
		return s[:4] + "-" + s[4:6] + "-" + s[6:]
	case vr == "TM" && len(digits) == 4:
		return digits[:2] + ":" + digits[2:]
	case vr == "TM" && len(digits) == 6:
		s = digits[:2] + ":" + digits[2:4] + ":" + digits[4:]
		if fraction != "" {
			s += "." + fraction
		}
	}
	return s
}
