// Package nlp is the feature of natural language: it turns questions in English into SQL, and finds the entities, sentiment and language of
// texts. docs/features/nlp.md is its manual.
//
//	functions.go   the registered functions, and those that work by rules
//	ask.go         nl_to_sql and nl_query; package question reads the questions
//	model.go       a language model for the questions that the rules do not explain
//	command.go     miracledb ask
//	entities.go    entities: dates and addresses by patterns, names by their context
//	textmodel.go   ner and sentiment by the operator's model; package bert runs one from a folder
//	endpoint.go    requests to the operator's endpoints
//
// Package language identifies languages. Word lists and models are read by the first call that needs them.
package nlp
