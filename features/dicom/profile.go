package dicom

import (
	_ "embed"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/miracledb/miracledb/features/dicom/tag"
)

//go:embed profile.txt
var profileText string

//go:embed required.txt
var requiredText string

// storageClasses begins the UIDs of most SOP classes.
const storageClasses = "1.2.840.10008.5.1.4.1.1"

// tableLines returns the fields of each line that is not a comment.
func tableLines(text string) (lines [][]string) {
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, "#") {
			lines = append(lines, strings.Fields(line))
		}
	}
	return lines
}

// basicProfile has the action codes of PS3.15, table E.1-1, such as X, Z/D or U.
var basicProfile = sync.OnceValue(func() map[tag.Tag]string {
	codes := map[tag.Tag]string{}
	for _, f := range tableLines(profileText) {
		n, _ := strconv.ParseUint(f[0], 16, 32)
		codes[tag.Tag{Group: uint16(n >> 16), Element: uint16(n)}] = f[1]
	}
	return codes
})

// use is an attribute in a context: the SOP class for the top level of a dataset, else the keyword of the enclosing sequence.
type use struct{ keyword, context string }

// requiredTypes has the type of PS3.3 (1, 1C, 2 or 2C) of the attributes that de-identification may change. A use without a context is
// there for each SOP class that the table knows.
var requiredTypes = sync.OnceValue(func() map[use]string {
	types := map[use]string{}
	for _, f := range tableLines(requiredText) {
		for _, context := range f[2:] {
			context = strings.Replace(context, "~", storageClasses, 1)
			types[use{f[0], context}], types[use{"", context}] = f[1], "known"
		}
	}
	return types
})

// requiredType returns an attribute's type, and "" where it is optional. In an unknown SOP class it is that of a CT image.
func requiredType(u use) string {
	types := requiredTypes()
	if types[use{"", u.context}] == "" && (u.context == "" || u.context[0] <= '9') {
		u.context = storageClasses + ".2"
	}
	return types[u]
}

// technical are the texts that are kept. The profile keeps every text that it does not list, although operators type names into many.
var technical = strings.Fields(`AcquisitionDeviceProcessingCode AcquisitionMode AlgorithmName AlgorithmVersion CSSFontName CardiacFramingType
	CodeMeaning CodeValue CodingSchemeDesignator CodingSchemeRegistry CodingSchemeVersion ConceptualVolumeCombinationExpression ConvolutionKernel
	FilterType ImageFilter ImagedNucleus LUTExplanation ListOfMIMETypes LongCodeValue MIMETypeOfEncapsulatedDocument Manufacturer
	ManufacturerModelName ModalityLUTType MultiCoilElementName OpticalPathIdentifier PatientSpeciesDescription PulseSequenceName ReceiveCoilName
	ReferencedOpticalPathIdentifier RescaleType ScatterCorrectionMethod SegmentAlgorithmName SegmentLabel SequenceName SoftwareVersions
	SourceIsotopeName StackID TransmitCoilName URNCodeValue UnitsOfMeasure WindowCenterWidthExplanation`)

// referenceTerms are the values of Position Reference Indicator that some objects require.
var referenceTerms = []string{"SLIDE_CORNER", "CORNEAL_VERTEX_L", "CORNEAL_VERTEX_R"}

// dropped are removed whatever the tables say. They may be present only beside an attribute that the profile removes or empties, hold the
// original values, or are written again.
var dropped = strings.Fields(`ClinicalTrialProtocolEthicsCommitteeName ResponsiblePersonRole PatientAlternativeCalendar
	EncryptedAttributesSequence MACParametersSequence EncapsulatedDocumentLength
	PatientIdentityRemoved DeidentificationMethod DeidentificationMethodCodeSequence LongitudinalTemporalInformationModified`)

// action is what happens to an attribute.
type action byte

const (
	keep    action = iota // UIDs are still replaced, and the items of a sequence cleaned
	empty                 // the attribute stays without a value
	replace               // the value becomes a dummy
	remove
)

// isText reports whether a value representation holds names, dates or free text.
func isText(vr string) bool {
	switch vr {
	case "AE", "AS", "DA", "DT", "LO", "LT", "PN", "SH", "ST", "TM", "UC", "UN", "UR", "UT":
		return true
	}
	return false
}

// least is the action that leaves the least of an attribute of a type while the object stays valid.
func least(required string) action {
	switch required {
	case "1", "1C":
		return replace
	case "2", "2C":
		return empty
	}
	return remove
}

// actionOf decides about an element in a context. inDummy is set inside the dummy of a sequence.
func actionOf(e element, context string, inDummy bool) action {
	info, known := tag.Find(e.tag)
	code := basicProfile()[e.tag]
	required := requiredType(use{info.Keyword, context})
	// Curves and overlays are removed whole. Group lengths would be wrong.
	repeating := e.tag.Group&0xff00 == 0x5000 || e.tag.Group&0xff00 == 0x6000
	switch {
	case code == "U" && e.vr == "UI":
		return keep
	case !known, repeating, e.tag.Element == 0, e.tag.Group < 8, slices.Contains(dropped, info.Keyword):
		return remove
	case code == "X" && required == "1C": // the condition is that another removed attribute is present
		return remove
	case info.Keyword == "PositionReferenceIndicator" && slices.Contains(referenceTerms, trimUID(e.value)):
		return keep
	case inDummy && (strings.HasPrefix(info.Keyword, "ContextGroup") || info.Keyword == "MappingResource"): // a dummy code is in no group
		return remove
	case inDummy:
		return least(required)
	case code == "X/Z/U*" && e.vr == "SQ":
		return keep
	case code == "D", code == "X/D" && required != "":
		return replace
	case strings.HasPrefix(code, "Z") && required == "":
		return empty
	case code != "", (isText(e.vr) || isText(info.VRs[0])) && !slices.Contains(technical, info.Keyword):
		return least(required)
	}
	return keep
}

// namesKind reports whether a UID names a kind of thing, and not an instance.
func namesKind(t tag.Tag) bool {
	keyword := tag.Keyword(t)
	return strings.Contains(keyword, "SOPClass") || strings.HasSuffix(keyword, "TransferSyntaxUID") || keyword == "CodingSchemeUID"
}
