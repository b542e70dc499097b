package dicom

import (
	"bytes"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/features/dicom/tag"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

func deidentifyValue(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
	var o options
	if len(args) > 1 {
		o.secret = args[1].Str()
	}
	if len(args) > 2 {
		if err := o.set(args[2].Str()); err != nil {
			return row.Null, err
		}
	}
	b, _, err := deidentify([]byte(args[0].Str()), o, check(ctx))
	return row.NewBytes(b), err
}

// pixelRisk says whether the pixels of a file identify the patient.
type pixelRisk uint8

const (
	cleanPixels   pixelRisk = iota
	suspectPixels           // the file does not say, and its kind often has text
	burnedIn
)

// deidentifier writes one file again under the Basic Profile (PS3.15, Annex E).
type deidentifier struct {
	options
	check func() error
	// out is the form that the transfer syntax prescribes.
	out  form
	days int
	// top has the values of the file's top level.
	top map[tag.Tag]string
}

// deidentify returns a file without the attributes that identify a person. It does not change pixels, and marks the file as de-identified
// only if those are clean.
func deidentify(b []byte, o options, check func() error) ([]byte, pixelRisk, error) {
	if err := o.validate(); err != nil {
		return nil, 0, err
	}
	f, err := open(b)
	if err != nil {
		return nil, 0, err
	}
	d := &deidentifier{options: o, check: check, top: map[tag.Tag]string{}}
	d.out, _ = formOf(f.syntax)
	risk, err := d.inspect(f)
	if err != nil {
		return nil, 0, err
	}
	var list []element // writeFile takes the first of a tag
	pseudonym, days, err := o.patient(f)
	d.days = days
	if err != nil {
		return nil, 0, err
	}
	if o.pseudonyms {
		list = append(list, newElement(tag.PatientName, pseudonym+"^"), newElement(tag.PatientID, pseudonym))
	}
	pixels, hasPixels, err := f.cleanPixels()
	switch _, document := d.top[tag.EncapsulatedDocument]; {
	case err != nil:
		return nil, 0, err
	case !hasPixels && document:
		risk, list = cleanPixels, append(list, newElement(tag.BurnedInAnnotation, "NO")) // the document is replaced
	case hasPixels && pixels.tag == pixelData:
		if f.implicit && !pixels.open {
			pixels.vr = "OW" // PS3.5, A.1
		}
		list = append(list, pixels)
	}
	cleaned, err := d.dataset(&cursor{form: f.form, data: f.data}, d.top[tag.SOPClassUID], false)
	if err != nil {
		return nil, 0, err
	}
	out, err := writeFile(f.syntax, slices.Concat(list, d.marks(risk), cleaned))
	return out, risk, err
}

// textClasses are the SOP classes, below storageClasses, whose images often show text or faces: ultrasound, secondary capture and
// visible light.
var textClasses = []string{".3", ".6", ".7", ".77"}

// inspect reads the top level of a file and assesses whether its pixels identify the patient.
func (d *deidentifier) inspect(f *file) (risk pixelRisk, err error) {
	again := false // an earlier pass has removed the evidence, such as an overlay
	err = f.walk(func(_ *cursor, e element) error {
		value := strings.TrimSpace(trimUID(e.value[:min(len(e.value), 256)]))
		switch {
		case e.tag == tag.DirectoryRecordSequence:
			return errs.SQL(codes.FeatureNotSupported, "a DICOMDIR cannot be de-identified").WithHint("De-identify its files, and create the directory again.")
		case e.tag == tag.BurnedInAnnotation || e.tag == tag.RecognizableVisualFeatures:
			if value = strings.ToUpper(value); value != "" && value != "NO" {
				risk = burnedIn
			}
		case e.tag.Group&0xff01 == 0x6000 && e.tag.Element == 0x0100 && len(e.value) == 2 && f.order.Uint16(e.value) > 1:
			risk = burnedIn // an overlay in the unused bits of the pixels
		case e.tag == tag.DeidentificationMethod && value == partlyCleaned:
			again = true
		}
		if e.tag.Group <= tag.EncapsulatedDocument.Group && !tag.IsPrivate(e.tag.Group) {
			d.top[e.tag] = value
		}
		return nil
	})
	class := strings.TrimPrefix(d.top[tag.SOPClassUID], storageClasses) + "."
	often := slices.ContainsFunc(textClasses, func(c string) bool { return strings.HasPrefix(class, c+".") })
	if _, image := d.top[tag.Rows]; risk == cleanPixels && ((often && image || again) && d.top[tag.BurnedInAnnotation] == "" || isOpaque(f.syntax)) {
		risk = suspectPixels
	}
	return risk, err
}

const partlyCleaned = "Attributes cleaned, pixel data may identify the patient"

// marks returns the attributes that say what was done (PS3.15, E.1.1).
func (d *deidentifier) marks(risk pixelRisk) []element {
	methods, dates := writeCode(nil, d.out, "113100", "Basic Application Confidentiality Profile"), "REMOVED"
	if d.shiftDates {
		methods, dates = writeCode(methods, d.out, "113107", "Retain Longitudinal Temporal Information Modified Dates Option"), "MODIFIED"
	}
	list := []element{newElement(tag.LongitudinalTemporalInformationModified, dates)}
	if risk != cleanPixels {
		return append(list, newElement(tag.PatientIdentityRemoved, "NO"),
			newElement(tag.DeidentificationMethod, partlyCleaned))
	}
	return append(list, newElement(tag.PatientIdentityRemoved, "YES"), newElement(tag.DeidentificationMethod, "DICOM PS3.15 Basic Profile"),
		newElement(tag.DeidentificationMethodCodeSequence, methods))
}

// dataset returns the cleaned elements of c up to the pixel data, or to the end of an item. See actionOf for the other arguments.
func (d *deidentifier) dataset(c *cursor, context string, inDummy bool) (list []element, err error) {
	for {
		if t, ok := c.peek(); ok && t == pixelData && c.depth == 0 {
			return list, nil
		}
		e, ok, err := c.next()
		if err != nil || !ok {
			return list, err
		}
		if d.check != nil {
			if err := d.check(); err != nil {
				return nil, err
			}
		}
		if d.shiftDates && isShifted(e) && !inDummy {
			if value, ok := shifted(e, d.days); ok {
				list = append(list, element{tag: e.tag, vr: e.vr, value: value})
				continue
			}
		}
		a := actionOf(e, context, inDummy)
		if a == remove || e.tag == pixelData || e.inner.order != d.out.order { // an icon, or a sequence in another byte order
			continue
		}
		value, err := d.value(c, e, a, inDummy)
		if err != nil {
			return nil, err
		}
		list = append(list, element{tag: e.tag, vr: e.vr, value: value})
	}
}

// value returns the new value of an element that stays.
func (d *deidentifier) value(c *cursor, e element, a action, inDummy bool) (value []byte, err error) {
	switch {
	case a == empty || len(e.value) == 0:
		return nil, nil
	case e.vr == "UI" && !namesKind(e.tag):
		return d.uids(e.value), nil
	case e.tag == tag.ContentSequence:
		return writeItem(nil, d.out, newElement(tag.RelationshipType, "CONTAINS"), newElement(tag.ValueType, "TEXT"), newElement(tag.TextValue, dummyText),
			newElement(tag.ConceptNameCodeSequence, writeCode(nil, d.out, "121106", "Comment"))), nil
	case e.tag == tag.EncapsulatedDocument:
		return dummyDocument(d.top[tag.MIMETypeOfEncapsulatedDocument]), nil
	case e.vr == "SQ":
		err = c.items(e, func(in *cursor) error {
			list, err := d.dataset(in, tag.Keyword(e.tag), a == replace)
			if a == keep || value == nil {
				value = writeItem(value, d.out, list...)
			}
			return err
		})
		return value, err
	case a == keep, inDummy && basicProfile()[e.tag] == "" && slices.Contains([]string{"CS", "UI", "US", "IS"}, e.vr): // kinds and counts
		return e.value, nil
	}
	return dummy(e), nil
}

const dummyText = "ANONYMOUS"

// dummies are the valid values that say nothing, by value representation and by keyword.
var dummies = map[string]string{"DA": "19000101", "TM": "000000", "DT": "19000101000000", "AS": "000Y", "PN": dummyText + "^", "UR": "about:blank",
	"DS": "0", "IS": "0", "CodingSchemeDesignator": "99ANON", "LongCodeValue": "ANONYMOUS LONG CODE", "URNCodeValue": "urn:oid:2.25.0",
	"TimezoneOffsetFromUTC": "+0000", "ReasonForTheAttributeModification": "CORRECT"}

func dummy(e element) []byte {
	for _, key := range []string{tag.Keyword(e.tag), e.vr} {
		if v, ok := dummies[key]; ok {
			return []byte(v)
		}
	}
	if _, number := numbers[e.vr]; number || e.vr[0] == 'O' || e.vr == "UN" {
		return make([]byte, len(e.value))
	}
	return []byte(dummyText)
}

// emptyPDF is a document of one blank page.
const emptyPDF = "%PDF-1.4\n1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj\n2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj\n" +
	"3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 72 72]/Resources<<>>>>endobj\nxref\n0 4\n0000000000 65535 f \n0000000009 00000 n \n" +
	"0000000052 00000 n \n0000000101 00000 n \ntrailer<</Size 4/Root 1 0 R>>\nstartxref\n176\n%%EOF\n"

// dummyDocument returns an empty document of a MIME type, of an even length.
func dummyDocument(mime string) []byte {
	document := "# " + dummyText + "\n" // a comment in OBJ and MTL
	switch strings.ToLower(mime) {
	case "application/pdf":
		document = emptyPDF
	case "text/xml":
		document = `<?xml version="1.0"?><ClinicalDocument xmlns="urn:hl7-org:v3"/>`
	case "model/stl":
		return make([]byte, 84) // a header and no triangles
	}
	return append([]byte(document), bytes.Repeat([]byte{'\n'}, len(document)%2)...)
}
