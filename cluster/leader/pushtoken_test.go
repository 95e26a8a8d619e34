package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// A push worker whose address was registered with a token has a session only while that token is
// permitted to work on its queues (S21).
func TestPushWorkerWithToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, &Config{PushDialer: newFakePushHost("a")})
		defer r.close()
		ctx := r.setToken("pusher", "work:elsewhere")
		if _, _, err := r.e.Propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_SetPush{SetPush: &fsmpb.SetPush{Addr: "p:1"}}}); err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			may      string
			attached bool
		}{{"work:elsewhere", false}, {"work:q", true}, {"work:r", false}} {
			if r.token("pusher").Rights.Strings()[0] != step.may {
				r.setToken("pusher", step.may)
			}
			time.Sleep(2 * maxRedialDelay)
			synctest.Wait()
			if s := r.session("p"); (s != nil) != step.attached || (s != nil && s.Token != 1) {
				t.Errorf("with %s the worker has the session %+v", step.may, s)
			}
		}
	})
}

func TestCanSubmit(t *testing.T) {
	may, err := rights.Parse([]string{"submit:a", "command:b"})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		spec *fsmpb.TaskSpec
		want bool
	}{
		{&fsmpb.TaskSpec{Queue: "a"}, true},
		{&fsmpb.TaskSpec{Queue: "c"}, false},
		{&fsmpb.TaskSpec{Queue: "a", Kind: fsm.KindCommand}, false},
		{&fsmpb.TaskSpec{Queue: "b", Kind: fsm.KindCommand}, true},
		{&fsmpb.TaskSpec{Queue: "a", OnDead: []*fsmpb.TaskSpec{{Queue: "c"}}}, false},
		{&fsmpb.TaskSpec{Queue: "a", OnSuccess: []*fsmpb.TaskSpec{{Queue: "b"}}}, true},
	} {
		if got := canSubmit(&fsm.Token{Rights: may}, []*fsmpb.TaskSpec{tt.spec}); got != tt.want {
			t.Errorf("%v: %t", tt.spec, got)
		}
	}
}

// A push worker that presents an unknown token gets no session.
func TestPushWorkerWithUnknownToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := newFakePushHost("a")
		host.hello.Token = [16]byte{1}
		r := newPushRig(t, host)
		defer r.close()
		id := r.submit("q", 1)[0]
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if s := r.state.machine.SessionOf("p"); s != nil || r.task(id).State != fsm.Ready {
			t.Errorf("its session is %+v, and the task is %v", s, r.task(id).State)
		}
	})
}
