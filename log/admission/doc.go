// Package admission holds what every Log does for external producers and waiting readers: the admission hooks of topics, the validation
// of produced batches, and notifications.
//
// It deliberately knows neither how appends are ordered nor where they are kept.
package admission
