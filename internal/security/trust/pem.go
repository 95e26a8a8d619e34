package trust

import (
	"crypto/x509"
	"encoding/pem"
	"time"
)

// Certificate returns the CA's certificate as PEM. It is not secret.
func (k *Key) Certificate() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: k.root.Raw})
}

// WriteCertificate issues a client certificate, with the role [Guest], for a program that does not
// support cluster keys. It writes the certificate and its private key to a new file that only this
// user can read.
func (k *Key) WriteCertificate(path string, now time.Time, lifetime time.Duration) error {
	c, err := k.issue(Guest, "taskraft key cert", nil, now, lifetime)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		return err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate[0]})
	return WriteSecret(path, string(text)+string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
}
