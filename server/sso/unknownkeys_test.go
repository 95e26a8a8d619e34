package sso

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/server/sso/ssotest"
)

// reportedIssuers returns the issuers that the alarm lists after a workload has sent a JWT with an
// unknown key.
func (n *fakeNode) reportedIssuers(t *testing.T, jwt string) string {
	n.FetchKeys(t.Context(), jwt)
	return fmt.Sprint(n.issuersWithUnknownKeys())
}

func TestUnknownKeyOfFixedKeysIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, k8s := newNode(t), ssotest.New("https://k8s.example")
		n.setIssuer(t, &fsmpb.Issuer{Name: "k8s", Url: k8s.URL, Audience: ssotest.Audience, Keys: must(parseKeys([]byte(k8s.Keys())))})
		n.bind(t, "pods", "k8s", "po*")
		k8s.Rotate(true)
		for _, unfit := range []ssotest.Claims{{"sub": "stranger"}, {"aud": "vault"}, {"iss": "https://other.example"}, {"exp": 1}, {"exp": nil}} {
			wantContains(t, n.reportedIssuers(t, k8s.Sign(podClaims, unfit)), "[]")
		}
		wantContains(t, n.reportedIssuers(t, k8s.Sign(podClaims)), "[k8s]")
		time.Sleep(unknownKeyAlarmDuration)
		wantContains(t, n.issuersWithUnknownKeys(), "[]")

		wantContains(t, n.reportedIssuers(t, k8s.Sign(podClaims)), "[k8s]")
		updated := proto.CloneOf(lookupIssuer(n, "k8s"))
		updated.Keys = must(parseKeys([]byte(k8s.Keys())))
		n.setIssuer(t, updated)
		wantContains(t, n.issuersWithUnknownKeys(), "[]")
	})
}

func TestUnknownKeyIsReportedOnlyIfTheFetchFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.bind(t, "pod", "corp", "pod")
		go n.Run(t.Context())
		forged := ssotest.New(n.idp.URL).Sign(podClaims)
		wantContains(t, n.reportedIssuers(t, forged), "[]")

		time.Sleep(minKeyFetchInterval)
		n.idp.Rotate(true)
		n.idp.Down.Store(true)
		wantContains(t, n.reportedIssuers(t, n.idp.Sign(podClaims)), "[corp]")
		n.idp.Down.Store(false)
		time.Sleep(2 * minKeyFetchInterval)
		wantContains(t, n.issuersWithUnknownKeys(), "[]")
	})
}
