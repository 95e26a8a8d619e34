package clustersim

import (
	"testing"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestAuditAllowsOverdueBlobUntilNextTick(t *testing.T) {
	m := fsm.New()
	apply := func(after int64, wantBlob bool, commands ...*fsmpb.Command) {
		t.Helper()
		index, _, now := m.Position()
		m.Apply(index+1, 1, &fsm.Entry{Term: 1, Now: now + after, Commands: commands})
		if err := new(simEnv).auditBlobs(m); err != nil || (m.BlobUsage().Used > 0) != wantBlob {
			t.Fatalf("entry %d: blobs take %d bytes: %v", index+1, m.BlobUsage().Used, err)
		}
	}
	data := []byte("abc")
	apply(1, true,
		&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: fsm.Level}}},
		&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}},
		&fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: &fsmpb.OpenBlob{Size: 3, First: &fsmpb.WriteBlob{Data: data, Blob: blobRef(data)}}}})
	apply(fsm.KeepBlob+1, true)
	apply(1, false, &fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: new(fsmpb.Tick)}})
}
