package trust

import "testing"

// During a key rotation, masters decrypt texts that were encrypted with either key. Removing the
// old key invalidates its texts.
func TestCiphertextIsInvalidAfterItsKeyIsRemoved(t *testing.T) {
	old, next := newTestKey(t), newTestKey(t)
	creds := func(keys ...*Key) *Credentials { return newTestCreds(t, Master, keys...) }
	encrypt := func(p *Credentials) string {
		s, err := p.Encrypt("test", []byte("text"))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	byOld, byNext := encrypt(creds(old, next)), encrypt(creds(next, old))
	for _, tt := range []struct {
		name, purpose, encrypted string
		by                       *Credentials
		want                     bool
	}{
		{"another master", "test", byOld, creds(old), true},
		{"before the swap, from after it", "test", byNext, creds(old, next), true},
		{"after the swap, from before it", "test", byOld, creds(next, old), true},
		{"the former key is gone", "test", byOld, creds(next), false},
		{"the next key is not there yet", "test", byNext, creds(old), false},
		{"for another purpose", "other", byOld, creds(old), false},
		{"cut", "test", byOld[:len(byOld)-1], creds(old), false},
		{"with a line end, which base64 skips", "test", byOld + "\n", creds(old), false},
		{"empty", "test", "", creds(old), false},
	} {
		text, err := tt.by.Decrypt(tt.purpose, tt.encrypted)
		if (err == nil) != tt.want || (tt.want && string(text) != "text") {
			t.Errorf("%s: got %q, %v", tt.name, text, err)
		}
	}
}

func TestTokenHolderCannotEncrypt(t *testing.T) {
	token, err := ParseToken(NewToken(newTestKey(t).Pin()))
	if err != nil {
		t.Fatal(err)
	}
	p, err := FromToken(token)
	if err != nil {
		t.Fatal(err)
	}
	if s, err := p.Encrypt("test", nil); err == nil {
		t.Errorf("encrypted %q", s)
	}
}
