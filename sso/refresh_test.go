package sso

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/sso/ssotest"
)

func TestUnknownKeysDoNotFloodTheProvider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, forger := newNode(t), ssotest.New("https://idp.example")
		go n.Run(t.Context())
		for range 180 {
			forger.Rotate(false)
			go n.FetchKeys(t.Context(), forger.Sign(pod))
			go n.FetchKeys(t.Context(), forger.Sign(pod, ssotest.Claims{"iss": "https://other.example"}))
			time.Sleep(time.Second)
		}
		if got := n.idp.KeyFetches.Load(); got != 1+3 || issuerNamed(n, "corp").Revision != 1 {
			t.Errorf("%d fetches, and %v; want one a minute, and no change", got, issuerNamed(n, "corp"))
		}
		n.idp.Rotate(true)
		n.FetchKeys(t.Context(), n.idp.Sign(pod))
		contains(t, n.verdict(n.idp.Sign(pod)), "corp/pod")
	})
}

func TestKeysAreFetchedRegularly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.add(t, &fsmpb.Issuer{Name: "fixed", Url: "https://other.example", Keys: must(parseKeys([]byte(n.idp.Keys())))})
		go n.Run(t.Context())
		token := n.idp.Sign(pod, ssotest.Claims{"exp": time.Now().Add(100 * time.Hour).Unix()})
		time.Sleep(24*time.Hour + time.Second)
		if got, revision := n.idp.KeyFetches.Load(), issuerNamed(n, "corp").Revision; got != 1+24 || revision != 2+4 {
			t.Errorf("after a day: %d fetches and revision %d, want 25 and 6", got, revision)
		}
		n.idp.Down.Store(true)
		n.idp.Rotate(false)
		time.Sleep(2 * time.Hour)
		contains(t, n.verdict(token), "corp/pod")
		n.idp.Down.Store(false)
		time.Sleep(time.Minute)
		contains(t, n.verdict(token), "known key")
	})
}
