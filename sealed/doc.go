// Package sealed provides end-to-end encryption of payloads and results. Producers and workers
// share a key file, so masters, their disks and their backups hold only ciphertext. In this
// package, to seal is to encrypt, and to open is to decrypt.
//
//	keys, err := sealed.ReadKeys("sealing.json")
//	t, err := keys.Seal(client.Task{Kind: "send", Payload: letter})     // a producer
//	cfg.Middleware = []worker.Middleware{keys.Handler}                  // a worker
//	record, err = keys.Open(record)                                     // a reader of the result
//
// # Key rotation
//
// The key file is a Tink keyset in JSON with AES256_SIV keys, as [NewKeys] writes it. The primary
// key encrypts, and all keys decrypt. A result is encrypted with the key of its payload, so the
// producer can always read it.
//
// To rotate the key, call [AddKey]. Then distribute the file to all workers, and after that to the
// producers. A process rereads the file when it encounters an unknown key. A producer starts to use
// the new key when it restarts.
//
// # What masters can see
//
// Encryption is deterministic, so that a submit can be retried with its idempotency key. Masters
// can therefore tell which payloads are equal. After a key rotation, a retried submit has different
// content and is rejected. Masters also see everything else about a task: its queue, kind, labels,
// sizes, errors, progress and live output.
//
// # Format
//
// A sealed payload is Tink's deterministic AEAD over
//
//	length of the content type (1 byte), content type, payload
//
// The associated data is "payload", the queue and the kind, separated by zero bytes. Results,
// steps, published values and answers use "result" instead of "payload". A signal uses "signal",
// "default" and the signal's name. A ciphertext therefore cannot be passed off as belonging to
// another queue or kind, nor a payload as a result.
package sealed

// Source files:
//
//	keys.go     encryption and decryption
//	keyfile.go  creating, rotating and reading the key file
//	task.go     sealing tasks and opening their records, for producers
//	handler.go  the middleware for workers
//	steps.go    the steps, child tasks and inputs of workflows
//	values.go   signals, requests, answers and published values
