// Package rawcipher implements pgcrypto's raw encryption functions: encrypt, decrypt, encrypt_iv and decrypt_iv, with AES.
//
// The package deliberately knows no session and no signature: sql/expr declares the functions.
package rawcipher
