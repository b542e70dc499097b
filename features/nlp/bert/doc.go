// Package bert runs a BERT or DistilBERT classifier from the files that Hugging Face's transformers library saves: config.json, vocab.txt,
// tokenizer_config.json and model.safetensors.
//
//	model.go       the files, and their checks
//	wordpiece.go   the tokenizer
//	encoder.go     the transformer
//	multiply.go    the product of two matrices, in C for its vector instructions
//
// Weights are kept outside the Go heap, for as long as the process lives. The package neither trains nor downloads a model, and knows nothing of SQL.
package bert
