package post

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/security/trust"
)

// Signatures follow Standard Webhooks 1.0 (github.com/standard-webhooks/standard-webhooks), so that
// its libraries can verify them.
const (
	keyPrefix   = "whsec_"
	minKeyBytes = 24 // Standard Webhooks requires keys of 24 to 64 bytes
	maxKeyBytes = 64
)

// WriteKey generates a signing key, and writes it to a new file that only its owner can read.
func WriteKey(path string) error {
	var key [32]byte
	rand.Read(key[:])
	return trust.WriteSecret(path, keyPrefix+base64.StdEncoding.EncodeToString(key[:])+"\n")
}

// readKeys reads a file of signing keys. It rejects a world-readable file.
func readKeys(path string) ([][]byte, error) {
	lines, err := trust.ReadSecrets(path, "key")
	if err != nil {
		return nil, err
	}
	var keys [][]byte
	for i, line := range lines {
		text, ok := strings.CutPrefix(line, keyPrefix)
		key, err := base64.StdEncoding.DecodeString(text)
		if !ok || err != nil || len(key) < minKeyBytes || len(key) > maxKeyBytes {
			return nil, fmt.Errorf("%s: key %d: want %s and %d to %d bytes in base64, as taskraft key signing writes it", path, i+1, keyPrefix, minKeyBytes, maxKeyBytes)
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, errors.New(path + ": the file contains no key: create one with taskraft key signing")
	}
	return keys, nil
}

// sign adds the headers with which the application verifies the body's origin and the time of
// sending. id must not contain a dot, which would make the signed text ambiguous.
func sign(h http.Header, keys [][]byte, id string, now time.Time, body []byte) {
	timestamp := strconv.FormatInt(now.Unix(), 10)
	var signatures []string
	for _, key := range keys {
		mac := hmac.New(sha256.New, key)
		fmt.Fprintf(mac, "%s.%s.%s", id, timestamp, body)
		signatures = append(signatures, "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}
	h.Set("Webhook-Id", id)
	h.Set("Webhook-Timestamp", timestamp)
	h.Set("Webhook-Signature", strings.Join(signatures, " "))
}
