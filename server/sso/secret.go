package sso

import (
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/internal/security/trust"
)

// CheckSecretFile returns an error unless a file has one client secret, or lines of the form ISSUER SECRET.
func CheckSecretFile(path string) error {
	_, err := clientSecret(path, "", 1)
	return err
}

// clientSecret reads an issuer's client secret from the file at path, or returns "" for a public
// client. issuerCount is the number of issuers that users can sign in with. The file is read for
// every sign-in, so a new secret needs no restart.
func clientSecret(path, issuer string, issuerCount int) (secret string, err error) {
	if path == "" {
		return "", nil
	}
	lines, err := trust.ReadSecrets(path, "client secret")
	if err != nil {
		return "", err
	}
	if len(lines) == 0 {
		return "", fmt.Errorf("%s has no client secret", path)
	}
	for _, line := range lines {
		switch fields := strings.Fields(line); {
		// A secret without an issuer's name is accepted only if there is a single issuer. Otherwise
		// one provider could be sent another provider's secret.
		case len(fields) == 1 && len(lines) == 1 && issuerCount == 1:
			secret = line
		case len(fields) == 1:
			return "", fmt.Errorf("%s: with several issuers or secrets, each line must be ISSUER SECRET", path)
		case fields[0] == issuer:
			secret = strings.TrimSpace(line[len(issuer):])
		}
	}
	return secret, nil
}
