package sealed

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"
)

// goldenKeys is a key file in which key 1, the primary key, has the bytes 0 to 63, and key 2 has
// the bytes 64 to 127. The Python SDK's test has the same file and the same ciphertexts, so each
// SDK can decrypt what the other has encrypted.
const goldenKeys = `{"primaryKeyId": 1, "key": [
{"keyId": 1, "status": "ENABLED", "outputPrefixType": "TINK", "keyData": {
"typeUrl": "type.googleapis.com/google.crypto.tink.AesSivKey", "keyMaterialType": "SYMMETRIC",
"value": "EkAAAQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0eHyAhIiMkJSYnKCkqKywtLi8wMTIzNDU2Nzg5Ojs8PT4/"}},
{"keyId": 2, "status": "ENABLED", "outputPrefixType": "TINK", "keyData": {
"typeUrl": "type.googleapis.com/google.crypto.tink.AesSivKey", "keyMaterialType": "SYMMETRIC",
"value": "EkBAQUJDREVGR0hJSktMTU5PUFFSU1RVVldYWVpbXF1eX2BhYmNkZWZnaGlqa2xtbm9wcXJzdHV2d3h5ent8fX5/"}}]}`

func TestGoldenBytes(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.json")
	if err := os.WriteFile(file, []byte(goldenKeys), 0o600); err != nil {
		t.Fatal(err)
	}
	keys, err := ReadKeys(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		as              purpose
		key, queue, hex string
		content         plaintext
	}{
		{purposePayload, "\x01\x00\x00\x00\x01", "mail", "010000000159b6d66d5a4231e93e23d1bcf08d0f7a8de4c3a37d796f7854286cc488afaae6d37e8a54acae0ec0804b36e189", plaintext{data: []byte(`{"to":"ada"}`), contentType: "application/json"}},
		{purposeResult, "\x01\x00\x00\x00\x02", "", "01000000027228f783d92acb743691fe8d4c930486b56bdfed459b4723aae3e16fffc1f2c04312", plaintext{data: []byte("3"), contentType: "application/json"}},
		{purposeResult, "\x01\x00\x00\x00\x01", "mail", "01000000010a4e59a95733e3439489bbda0e152788d4", plaintext{}},
	} {
		tt.content.keyPrefix = tt.key
		data, err := keys.seal(tt.as, tt.queue, "send", tt.content)
		if got := hex.EncodeToString(data); got != tt.hex || err != nil {
			t.Errorf("%s of queue %q: got %s, %v, want %s", tt.as, tt.queue, got, err, tt.hex)
		}
		back, err := keys.open(tt.as, tt.queue, "send", data, ContentType)
		if string(back.data) != string(tt.content.data) || back.contentType != tt.content.contentType || back.keyPrefix != tt.key || err != nil {
			t.Errorf("%s of queue %q opens as %+v, %v", tt.as, tt.queue, back, err)
		}
	}
}
