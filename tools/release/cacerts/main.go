// Cacerts prints the certificates of public CAs for the container image, as PEM. They come from
// Go's own list at the version in go.mod, so that the same commit produces the same image on every
// machine.
package main

import (
	"encoding/pem"
	"log"
	"os"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

func main() {
	for root := range bundle.Roots() {
		// A PEM file cannot express constraints on a CA, so constrained CAs are omitted.
		if root.Constraint != nil {
			continue
		}
		if err := pem.Encode(os.Stdout, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}); err != nil {
			log.Fatal(err)
		}
	}
}
