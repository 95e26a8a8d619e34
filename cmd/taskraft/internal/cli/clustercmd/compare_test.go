package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// hashingMaster is a fake master that has applied the log up to index. If state is empty, its
// GetStateHash fails.
type hashingMaster struct {
	taskraftv1.UnimplementedClusterServiceServer
	index          uint64
	state, version string
}

func (m hashingMaster) GetStateDigest(context.Context, *taskraftv1.GetStateDigestRequest) (*taskraftv1.GetStateDigestResponse, error) {
	return &taskraftv1.GetStateDigestResponse{Index: m.index, Sha256: fmt.Sprint(m.state, m.index)}, nil
}

func (m hashingMaster) GetStateHash(_ context.Context, r *taskraftv1.GetStateHashRequest) (*taskraftv1.GetStateHashResponse, error) {
	if m.state == "" {
		return nil, errors.New("no hash")
	}
	at := cmp.Or(r.GetIndex(), m.index)
	return &taskraftv1.GetStateHashResponse{Index: at, Hash: fmt.Sprint(m.state, at)}, nil
}

func TestDigestUnderLoad(t *testing.T) {
	for want, other := range map[string]hashingMaster{
		"hashes are equal":           {index: 9, state: "a"},
		"state divergence":           {index: 9, state: "b"},
		"versions were not compared": {index: 9, state: "b", version: "2"},
		"n2 was not compared":        {index: 9},
	} {
		var masters []*survey.Master
		for i, m := range []hashingMaster{{index: 7, state: "a"}, other} {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			server := grpc.NewServer()
			taskraftv1.RegisterClusterServiceServer(server, m)
			go server.Serve(l)
			t.Cleanup(server.Stop)
			masters = append(masters, &survey.Master{
				Name: fmt.Sprint("n", i+1), Address: l.Addr().String(), Reachable: true, Answer: &taskraftv1.GetStatusResponse{Version: m.version},
			})
		}
		c, err := client.New(client.Config{Masters: []string{masters[0].Address}})
		if err != nil {
			t.Fatal(err)
		}
		var stderr strings.Builder
		a := &app.App{Out: io.Discard, Err: &stderr}
		a.Config.Output, a.Config.CallTimeout = "table", time.Minute
		err = compareDigests(t.Context(), a, c, masters)
		c.Close()
		if got := fmt.Sprint(&stderr, err); !strings.Contains(got, want) || (err != nil) != (want == "state divergence") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDetectDivergence(t *testing.T) {
	for name, tt := range map[string]struct {
		all              []stateChecksumView
		answered, differ bool
	}{
		"nobody there":           {[]stateChecksumView{{Error: "connection refused"}, {Error: "connection refused"}}, false, false},
		"one alone":              {[]stateChecksumView{{Index: 7, Hash: "a"}, {Error: "connection refused"}}, true, false},
		"equal":                  {[]stateChecksumView{{Index: 7, Hash: "a"}, {Index: 7, Hash: "a"}}, true, false},
		"other indexes":          {[]stateChecksumView{{Index: 7, SHA256: "a"}, {Index: 8, SHA256: "b"}}, true, false},
		"one of three differs":   {[]stateChecksumView{{Index: 7, Hash: "a"}, {Index: 7, Hash: "b"}, {Index: 7, Hash: "a"}}, true, true},
		"versions count apart":   {[]stateChecksumView{{Index: 7, Hash: "a", version: "1"}, {Index: 7, Hash: "b", version: "2"}}, true, false},
		"within a version, none": {[]stateChecksumView{{Index: 7, Hash: "a", version: "1"}, {Index: 7, Hash: "b", version: "2"}, {Index: 7, Hash: "c", version: "1"}}, true, true},
	} {
		if answered, differ := detectDivergence(tt.all); answered != tt.answered || differ != tt.differ {
			t.Errorf("%s: answered %t, differ %t, want %t, %t", name, answered, differ, tt.answered, tt.differ)
		}
	}
}

func TestUnresponsiveMasterIsReportedWithCallTimeout(t *testing.T) {
	a := &app.App{Config: app.Config{CallTimeout: time.Millisecond}}
	silent := func(ctx context.Context, _ *survey.Master) (stateChecksumView, error) {
		<-ctx.Done()
		return stateChecksumView{}, ctx.Err()
	}
	got, _ := queryStateChecksums(t.Context(), a, []*survey.Master{{Name: "n1", Reachable: true}}, silent)
	if want := "no answer within 1ms"; len(got) != 1 || got[0].Error != want {
		t.Errorf("got %+v, want the error %q", got, want)
	}
}
