package workflows

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestEveryMasterIsReplaced is conformance case 22. Workers and clients of every SDK must finish
// their workflows, although every master address that they started with is removed.
func TestEveryMasterIsReplaced(t *testing.T) {
	s := prepareEnv(t, languages)
	key := filepath.Join(s.Dir(), "cluster.key")
	must(t, trust.WriteSecret(key, trust.NewKey()))
	s.startMasters(t, key)
	s.useToken(t, key, "workers", "--may", "work", "--may", "submit")
	s.startWorkers(t, languages)

	r := s.newCaseRun(t, languages[0])
	jobs := map[string]uint64{}
	for _, language := range languages {
		jobs[language] = s.newCaseRun(t, language).start("limited", nil) // runs three child tasks, one at a time
	}
	s.useToken(t, key, "producers", "--may", "submit")
	must(t, s.startProcess("patient.py", repoRoot, sdkPython, "-B", "testdata/patient.py", r.queue))
	must(t, s.startProcess("patient.mjs", repoRoot, "node", "testdata/patient.mjs", r.queue))
	awaitClientOutput := func(text string) { r.awaitOutput(map[string]string{"patient.py": text, "patient.mjs": text}) }
	awaitClientOutput("ready")

	for i, old := range slices.Clone(s.Masters()) {
		added := r.addMaster(fmt.Sprint("new", i))
		awaitClientOutput(added.HTTP)
		var fans []uint64
		for language, job := range jobs {
			r.signal(r.awaitOpenWait(job, fmt.Sprint("gate/", i)).GetTask(), "open", fmt.Sprint(i))
			fans = append(fans, s.newCaseRun(t, language).start("fan", map[string]any{"n": 100, "size": 1, "limit": 4, "native": false}))
		}
		if i == 1 { // the other two masters are removed while they are running
			must(t, old.Kill())
			testFanOut(r, 1, 1, false) // makes the client find the next leader, because it does not retry a removal
		}
		r.removeMaster(old)
		for _, fan := range fans {
			r.expectResult(fan, "100")
		}
	}

	for language, job := range jobs {
		r.expectResult(job, `["0","1","2"]`)
		testFanOut(s.newCaseRun(t, language), 3, 100_000, false)
	}
	must(t, os.WriteFile(s.ledgerPath+".replaced", nil, 0o600))
	awaitClientOutput("results: xxx opened")
}

// useToken creates a token, which all processes that are started later use.
func (s *testEnv) useToken(t *testing.T, keyFile, name string, roles ...string) {
	t.Helper()
	args := []string{"token", "create", name, "--cluster-key-file", keyFile, "--masters", strings.Join(s.Addrs(), ",")}
	out, err := exec.Command(s.Binary(), append(args, roles...)...).Output()
	must(t, err)
	s.processEnv = []string{"TASKRAFT_TOKEN=" + regexp.MustCompile(`tktok1_\w+`).FindString(string(out))}
}

// addMaster starts a new master, and waits until it is a voter.
func (r *caseRun) addMaster(name string) *localcluster.Master {
	r.Helper()
	added, err := r.env.Join(name)
	must(r.T, err)
	must(r.T, localcluster.Poll(r.ctx, 50*time.Millisecond, name+" votes", func() bool {
		members, _ := r.env.client.Members(r.ctx)
		return slices.ContainsFunc(members, func(m *taskraftv1.Member) bool { return m.GetName() == name && m.GetVoter() })
	}))
	return added
}

func (r *caseRun) removeMaster(m *localcluster.Master) {
	r.Helper()
	must(r.T, r.env.client.RemoveMember(r.ctx, m.Name))
	must(r.T, m.Kill())
	must(r.T, r.env.Forget(m))
}
