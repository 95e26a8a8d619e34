package sso

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/server/sso/ssotest"
)

func TestUnknownKeysDoNotFloodTheProvider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, forger := newNode(t), ssotest.New("https://idp.example")
		go n.Run(t.Context())
		for range 180 {
			forger.Rotate(false)
			go n.FetchKeys(t.Context(), forger.Sign(podClaims))
			go n.FetchKeys(t.Context(), forger.Sign(podClaims, ssotest.Claims{"iss": "https://other.example"}))
			time.Sleep(time.Second)
		}
		if got := n.idp.KeyFetches.Load(); got != 1+3 || lookupIssuer(n, "corp").Revision != 1 {
			t.Errorf("%d fetches, and %v; want one a minute, and no change", got, lookupIssuer(n, "corp"))
		}
		n.idp.Rotate(true)
		n.FetchKeys(t.Context(), n.idp.Sign(podClaims))
		wantContains(t, n.verifyResult(n.idp.Sign(podClaims)), "corp/pod")
	})
}

func TestKeysAreFetchedRegularly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.setIssuer(t, &fsmpb.Issuer{Name: "fixed", Url: "https://other.example", Keys: must(parseKeys([]byte(n.idp.Keys())))})
		go n.Run(t.Context())
		token := n.idp.Sign(podClaims, ssotest.Claims{"exp": time.Now().Add(100 * time.Hour).Unix()})
		time.Sleep(24*time.Hour + time.Second)
		if got, revision := n.idp.KeyFetches.Load(), lookupIssuer(n, "corp").Revision; got != 1+24 || revision != 2+4 {
			t.Errorf("after a day: %d fetches and revision %d, want 25 and 6", got, revision)
		}
		n.idp.Down.Store(true)
		n.idp.Rotate(false)
		time.Sleep(2 * time.Hour)
		wantContains(t, n.verifyResult(token), "corp/pod")
		n.idp.Down.Store(false)
		time.Sleep(time.Minute)
		wantContains(t, n.verifyResult(token), "known key")
	})
}
