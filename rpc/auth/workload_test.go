package auth

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// expiringJWTs is a JWTs that accepts any JWT as that of the subject pod, until the time that is
// its value.
type expiringJWTs time.Time

func (p expiringJWTs) Verify(string, *fsm.Tokens) (fsm.Binding, time.Time, error) {
	if time.Now().After(time.Time(p)) {
		return fsm.Binding{}, time.Time{}, errJWTExpiredDuringCall
	}
	return fsm.Binding{Issuer: "corp", Subject: "pod"}, time.Time(p), nil
}

func (expiringJWTs) FetchKeys(context.Context, string) {}

func TestDownloadOutlivesItsJWTButNotItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, index := fsm.New(), uint64(0)
		var known atomic.Pointer[fsm.Tokens]
		apply := func(text string) {
			cmd := new(fsmpb.Command)
			if err := prototext.Unmarshal([]byte(text), cmd); err != nil {
				t.Fatal(err)
			}
			index++
			m.Apply(index, 1, &fsm.Entry{Level: feature.Newest, Term: 1, Now: 1, Commands: []*fsmpb.Command{cmd}})
			known.Store(m.Tokens())
		}
		apply(`set_issuer { name: "corp" url: "https://corp.example" audience: "taskraft" }`)
		apply(`set_token { name: "backup" rights: "backup" issuer: "corp" subject: "pod" }`)
		credentials, err := trust.FromKeys([]*trust.Key{newClusterKey(t)}, trust.Master, "n1")
		if err != nil {
			t.Fatal(err)
		}
		callers := New(Config{
			Negotiator: trust.NewNegotiator(credentials, false), Logger: slog.New(slog.DiscardHandler), IsLeader: func() bool { return true }, JWTs: expiringJWTs(time.Now().Add(time.Minute)),
			Tokens: func() (*fsm.Tokens, <-chan struct{}) { return known.Load(), nil }, Age: func() time.Duration { return 0 },
		})
		defer callers.Close()
		pod, err := callers.Identify(CallCredentials{Secure: true, Authorization: []string{"Bearer eyJhIjoxfQ.eyJhIjoxfQ.c2ln"}})
		if err != nil {
			t.Fatal(err)
		}
		stream, _, _ := callers.Begin(t.Context(), pod)
		download, call, _ := callers.Begin(t.Context(), pod)
		call.OutliveJWT()
		time.Sleep(time.Hour)
		if stream.Err() == nil || download.Err() != nil {
			t.Fatalf("the stream ended with %v and the download with %v, want only the stream to end", context.Cause(stream), context.Cause(download))
		}
		apply(`remove_token { name: "backup" }`)
		time.Sleep(maxTokensAge)
		if download.Err() == nil {
			t.Error("the download continues without its token")
		}
	})
}
