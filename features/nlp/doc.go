// Package nlp is the feature of natural language: questions in English become SQL, and texts tell their entities, mood and
// language. docs/features/nlp.md is its page.
//
//	functions.go   what is registered
//	ask.go         nl_to_sql and nl_query; package question reads the questions
//	model.go       a language model for what the rules do not explain, when the server has one
//	command.go     miracledb ask
//	language.go    detect_language: scripts, then frequent words and letters
//	entities.go    ner and summarize_entities: forms by pattern, names by what stands around them
//
// Word lists are parsed by the first call of a function that needs them.
package nlp
