package dicom

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"fmt"
	"math/big"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/features/dicom/tag"
	"github.com/miracledb/miracledb/internal/errs"
)

// options say how files are de-identified.
type options struct {
	// secret keys the new UIDs, the pseudonyms and the shift of dates.
	secret                 string
	pseudonyms, shiftDates bool
}

// set turns options on by their names, which are separated by commas or spaces.
func (o *options) set(names string) error {
	for name := range strings.FieldsSeq(strings.ReplaceAll(names, ",", " ")) {
		switch name {
		case "pseudonyms":
			o.pseudonyms = true
		case "shift_dates":
			o.shiftDates = true
		default:
			return errs.SQL(codes.InvalidParameterValue, "unknown option of de-identification %q", name).WithHint("The options are pseudonyms and shift_dates.")
		}
	}
	return nil
}

func (o *options) validate() error {
	if (o.pseudonyms || o.shiftDates) && o.secret == "" {
		return errs.SQL(codes.InvalidParameterValue, "pseudonyms and shifted dates need a secret").
			WithDetail("Without one, anybody could compute them from a patient's ID.")
	}
	return nil
}

func (o *options) digest(text string) []byte {
	h := hmac.New(sha256.New, []byte(o.secret))
	h.Write([]byte(text))
	return h.Sum(nil)
}

// uids replaces each UID of a value by one that depends only on it and on the secret.
func (o *options) uids(value []byte) []byte {
	list := strings.Split(trimUID(value), "\\")
	for i, old := range list {
		// No instance has a UID that the standard has registered.
		if list[i] = strings.TrimSpace(old); list[i] != "" && !strings.HasPrefix(list[i], "1.2.840.10008.") {
			list[i] = "2.25." + new(big.Int).SetBytes(o.digest(list[i])[:16]).String() // PS3.5, B.2
		}
	}
	return []byte(strings.Join(list, "\\"))
}

// maxShift is the most days by which dates move back.
const maxShift = 3650

// patient returns the pseudonym of a file's patient, and the days by which that patient's dates move. A patient is known by ID and issuer,
// else by name and birth date, else only within the study.
func (o *options) patient(f *file) (pseudonym string, days int, err error) {
	v, err := f.summary([]tag.Tag{tag.PatientID, tag.IssuerOfPatientID, tag.PatientName, tag.PatientBirthDate, tag.StudyInstanceUID, tag.SOPInstanceUID})
	var identity string
	switch {
	case v["PatientID"] != nil:
		identity = fmt.Sprintf("id\x00%v\x00%v", v["PatientID"], v["IssuerOfPatientID"])
	case v["PatientName"] != nil:
		identity = fmt.Sprintf("name\x00%v\x00%v", v["PatientName"], v["PatientBirthDate"])
	case v["StudyInstanceUID"] != nil:
		identity = fmt.Sprintf("study\x00%v", v["StudyInstanceUID"])
	default:
		identity = fmt.Sprintf("instance\x00%v", v["SOPInstanceUID"])
	}
	digest := o.digest(identity)
	return base32.StdEncoding.EncodeToString(digest[:10]), -1 - int(binary.BigEndian.Uint64(digest[10:])%maxShift), err
}

// shifted returns a value of DA, DT or TM with its dates moved. ok is false unless each is whole and valid.
func shifted(e element, days int) (value []byte, ok bool) {
	list := strings.Split(trimUID(e.value), "\\")
	for i, s := range list {
		if e.vr == "DA" {
			s = strings.ReplaceAll(s, ".", "") // ACR-NEMA
		}
		s = strings.TrimSpace(s)
		if e.vr != "TM" {
			day, err := time.Parse("20060102", s[:min(8, len(s))])
			if err != nil || day.Year() < 1000 || e.vr == "DA" && len(s) > 8 {
				return nil, false
			}
			s = day.AddDate(0, 0, days).Format("20060102") + s[8:]
		}
		list[i] = s
		if strings.Trim(s, "0123456789.:+-") != "" {
			return nil, false
		}
	}
	return []byte(strings.Join(list, "\\")), true
}

// isShifted reports whether an element is kept with shifted dates. The profile's option leaves out the birth, and a date that is public
// would reveal the shift.
func isShifted(e element) bool {
	if e.vr != "DA" && e.vr != "DT" && e.vr != "TM" {
		return false
	}
	keyword := tag.Keyword(e.tag)
	return keyword != "" && !strings.HasPrefix(keyword, "PatientBirth") && !strings.HasSuffix(keyword, "Version") && !strings.HasPrefix(keyword, "Ethics")
}
