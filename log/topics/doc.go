// Package topics interprets the records of a Log's catalog topic: which topics exist, and which changes to them an append may request.
//
// It is a plain data structure: no lock, no file. It deliberately knows neither offsets nor where the records are stored.
package topics
