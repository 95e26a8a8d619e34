package rpc_test

import (
	"errors"
	"io"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A backup's tokens are restored only if the request sets keep_tokens.
func TestRestoreKeepsTokensOnlyOnRequest(t *testing.T) {
	old := startKeyedMaster(t)
	if _, err := old.CreateToken(t.Context(), &taskraftv1.CreateTokenRequest{Name: "ci", May: []string{"submit"}}); err != nil {
		t.Fatal(err)
	}
	for _, keep := range []bool{false, true} {
		next := startKeyedMaster(t)
		from, err := old.SaveSnapshot(t.Context(), &taskraftv1.SaveSnapshotRequest{})
		if err != nil {
			t.Fatal(err)
		}
		to, err := next.RestoreSnapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for {
			chunk, err := from.Recv()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			chunk.KeepTokens = keep
			if err := to.Send(chunk); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := to.CloseAndRecv(); err != nil {
			t.Fatal(err)
		}
		list, err := next.ListTokens(t.Context(), &taskraftv1.ListTokensRequest{})
		if err != nil || (len(list.GetTokens()) == 1) != keep {
			t.Errorf("with keep_tokens %v the new cluster has %v, %v", keep, list.GetTokens(), err)
		}
	}
}

// The role backup adds SaveSnapshot to the calls that every token may make.
func TestBackupRole(t *testing.T) {
	k := startKeyedMaster(t)
	m := k.dialWithTokenCert(k.createToken("nightly", "backup"))
	_, rows := readRightsTable(t)
	for _, row := range rows {
		if row[0] == "" { // only over HTTP
			continue
		}
		want := row[0] == "ClusterService.SaveSnapshot" || !slices.Contains(row[4:], "-")
		if err := callJSON(t, m.conn, row[0], k.fillPlaceholders(row[1])); (status.Code(err) != codes.PermissionDenied) != want {
			t.Errorf("%s %s: %v, want it allowed: %v", row[0], row[1], err, want)
		}
	}
}
