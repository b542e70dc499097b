// Package dicom reads medical images: DICOM files (PS3.10) and bare datasets, as values of type bytea.
//
//	reader.go      walks the elements of a file within limits, without copying them
//	text.go        character sets
//	json.go        the DICOM JSON Model (PS3.18, Annex F)
//	frames.go      cuts pixel data into frames
//	deidentify.go  writes a file again under the Basic Profile (PS3.15, Annex E)
//	profile.go     the action for each attribute, from profile.txt and required.txt, which tools/tables.py writes
//	pseudonym.go   new UIDs, pseudonyms and shifted dates
//	streams.go     removes comments from compressed frames
//	write.go       writes elements and files
//	import.go      miracledb dicom import
//
// The dictionary of tags and the names of character sets come from github.com/suyashkumar/dicom. Its parser is not used, because it
// allocates the lengths that a file claims, and deeply nested sequences crash it.
//
// The package decodes no pixels: frames are returned as they are stored.
package dicom
