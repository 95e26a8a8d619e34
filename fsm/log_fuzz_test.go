package fsm

import (
	"bytes"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// FuzzApply checks that every entry that can be decoded is applied without a panic, and with the
// same result on two state machines (C4). In the input, each entry is prefixed with its length in
// two bytes.
func FuzzApply(f *testing.F) {
	var log []byte
	add := func(c *fsmpb.Command) {
		b, err := EncodeEntry(nil, goldenEntry(c))
		if err != nil {
			f.Fatal(err)
		}
		log = append(append(log, byte(len(b)>>8), byte(len(b))), b...)
	}
	for _, name := range []string{"open_session", "submit", "assign", "complete", "fail", "expire_session", "tick", "retry", "set_queue"} {
		add(everyCommand()[name])
	}
	f.Add(log)
	log = nil
	for _, c := range []*fsmpb.Command{
		memberCmd(&fsmpb.SetMember{Name: "n1", Level: Level}), finalizeCmd(Level), issuerCmd(New(), "corp", "dev/work", "ops/admin"),
		loginCmd("corp", "ada", "a", "dev"), loginCmd("corp", "ada", "b", "ops"), logoutCmd("a"), everyCommand()["set_issuer"], removeIssuerCmd("k8s"),
	} {
		add(c)
	}
	f.Add(log)
	f.Fuzz(func(t *testing.T, b []byte) {
		one, other := New(), New()
		for index := uint64(1); len(b) > 2; index++ {
			n := min(int(b[0])<<8|int(b[1]), len(b)-2)
			entry := b[2 : 2+n]
			b = b[2+n:]
			e, err := DecodeEntry(entry)
			if err != nil {
				continue
			}
			e2, _ := DecodeEntry(entry)
			checkSameApplied(t, one.Apply(index, e.Term, e), other.Apply(index, e.Term, e2))
		}
		if !bytes.Equal(snapshotBytes(t, one), snapshotBytes(t, other)) {
			t.Fatal("two machines write different snapshots")
		}
		checkMachine(t, one)
	})
}
