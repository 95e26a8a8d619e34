package workflows

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// controlsEnv runs the workers of testdata/controls.* and testdata/gocontrols. Each has four slots, and
// a handler that holds its queue or key in its first attempt if its input says so.
type controlsEnv struct {
	*testEnv
	commands map[string][]string // by language
}

func prepareControlsEnv(t *testing.T) *controlsEnv {
	s := prepareEnv(t, nil)
	goWorker := filepath.Join(s.Dir(), "gocontrols")
	if out, err := exec.Command("go", "build", "-o", goWorker, "./testdata/gocontrols").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return &controlsEnv{s, map[string][]string{
		"go": {goWorker}, "python": {sdkPython, "-B", "testdata/controls.py"}, "typescript": {"node", "testdata/controls.mjs"},
	}}
}

// forEach calls step for each language, whose queue has the language's name. It ends the test at the
// first failure, because later steps build on earlier ones.
func (s *controlsEnv) forEach(t *testing.T, name string, step func(r *caseRun)) {
	t.Helper()
	for language := range s.commands {
		if !t.Run(name+"/"+language, func(t *testing.T) { step(s.newCaseRun(t, language)) }) {
			t.FailNow()
		}
	}
}

// deployment describes one worker in each language.
type deployment struct {
	worker      string // the worker's id follows its language
	app         string
	queueSuffix string            // the worker's queue follows its language
	crons       map[string]string // by the name of the schedule, which follows its language
}

// deploy starts or restarts the workers of a deployment, and waits for their new sessions.
func (s *controlsEnv) deploy(t *testing.T, d deployment) {
	t.Helper()
	oldSessions := map[string]uint64{}
	for language, argv := range s.commands {
		crons := map[string]string{}
		for name, cron := range d.crons {
			crons[language+"-"+name] = cron
		}
		encoded, err := json.Marshal(crons)
		must(t, err)
		id := language + "-" + d.worker
		old, _ := s.client.Worker(t.Context(), id) // a new worker is not found
		oldSessions[id] = old.GetSession()
		s.processEnv = []string{"QUEUE=" + language + d.queueSuffix, "APP=" + d.app, "SCHEDULES=" + string(encoded)}
		must(t, s.startProcess(id, repoRoot, argv...))
	}
	for id, old := range oldSessions {
		s.newCaseRun(t, "").awaitWorker(id, "a new session", func(w *taskraftv1.Worker) bool { return w.GetSession() > old })
	}
}

// stop shuts the workers with this name down gracefully.
func (s *controlsEnv) stop(t *testing.T, worker string) {
	t.Helper()
	for language := range s.commands {
		must(t, s.processes[language+"-"+worker].Stop(time.Minute))
	}
}

func (s *controlsEnv) killLeader(t *testing.T) {
	t.Helper()
	leader, err := s.Leader(t.Context())
	must(t, err)
	must(t, leader.Kill())
}

func (r *caseRun) awaitWorker(id, what string, met func(*taskraftv1.Worker) bool) {
	r.Helper()
	must(r.T, localcluster.Poll(r.ctx, 20*time.Millisecond, what+" of "+id, func() bool {
		w, err := r.env.client.Worker(r.ctx, id)
		return err == nil && met(w)
	}))
}

func (r *caseRun) awaitQueue(what string, met func(*taskraftv1.Queue) bool) (q *taskraftv1.Queue) {
	r.Helper()
	err := localcluster.Poll(r.ctx, 20*time.Millisecond, what, func() bool {
		q, _ = r.env.client.Queue(r.ctx, r.queue) // nil during a failover
		return q != nil && met(q)
	})
	if err != nil {
		r.Fatalf("%v: %v", err, q)
	}
	return q
}

// awaitSchedule waits until the language's schedule with this name satisfies met.
func (r *caseRun) awaitSchedule(name, what string, met func(*taskraftv1.Schedule) bool) (s *taskraftv1.Schedule) {
	r.Helper()
	err := localcluster.Poll(r.ctx, 20*time.Millisecond, what+" of schedule "+name, func() bool {
		s, _ = r.env.client.Schedule(r.ctx, r.queue+"-"+name, 1) // nil until it exists
		return s != nil && met(s)
	})
	if err != nil {
		r.Fatalf("%v: %v", err, s)
	}
	return s
}

func (r *caseRun) getSchedule(name string) *taskraftv1.Schedule {
	r.Helper()
	return r.awaitSchedule(name, "the creation", func(*taskraftv1.Schedule) bool { return true })
}

// holdTask returns a task that holds its queue or key. It has one attempt, which the hold must not use.
func (r *caseRun) holdTask(scope, key string, d time.Duration) client.Task {
	t := r.newTask("send", map[string]any{"hold": scope, "seconds": d.Seconds()})
	t.ConcurrencyKey = key
	return t
}

// submitTogether submits tasks in one log entry, and returns their ids.
func (r *caseRun) submitTogether(tasks ...client.Task) (ids []uint64) {
	r.Helper()
	receipts, err := r.env.client.SubmitMany(r.ctx, tasks)
	must(r.T, err)
	for _, receipt := range receipts {
		ids = append(ids, receipt.ID)
	}
	return ids
}

// TestHoldsSurviveKills is conformance case 27.
func TestHoldsSurviveKills(t *testing.T) {
	s := prepareControlsEnv(t)
	s.startMasters(t, "")
	s.deploy(t, deployment{worker: "a"})
	s.forEach(t, "expires", func(r *caseRun) {
		r.awaitState(r.submit(r.holdTask("queue", "", 200*time.Millisecond)), taskraftv1.TaskState_SUCCEEDED)
	})

	heldByKey := map[string]uint64{}
	s.forEach(t, "key", func(r *caseRun) {
		sameKey, otherKey := r.holdTask("", "a", 0), r.holdTask("", "b", 0)
		ids := r.submitTogether(r.holdTask("key", "a", time.Hour), sameKey, otherKey)
		r.awaitState(ids[2], taskraftv1.TaskState_SUCCEEDED)
		r.awaitTask(ids[1], "held key", func(t *taskraftv1.Task) bool { return t.GetHeldBy() == "key_handler" })
		heldByKey[r.queue] = ids[1]
	})
	const slots, waiting = 4, 20
	s.forEach(t, "queue", func(r *caseRun) {
		tasks := make([]client.Task, slots+waiting)
		for i := range tasks {
			tasks[i] = r.holdTask("", "", 0)
			if i < slots {
				tasks[i] = r.holdTask("queue", "", time.Hour)
			}
		}
		r.submitTogether(tasks...)
		r.awaitQueue("all snoozes", func(q *taskraftv1.Queue) bool { return q.GetScheduledFor().GetSnooze() == slots+1 })
	})

	s.killLeader(t)
	s.deploy(t, deployment{worker: "a"})
	s.forEach(t, "resume", func(r *caseRun) {
		q := r.awaitQueue("a leader", func(*taskraftv1.Queue) bool { return true })
		if q.GetHeldBy() != "handler" || q.GetReady() != waiting+1 {
			r.Fatal(invariant.Violation("S9", "want %d ready tasks that a handler holds: %v", waiting+1, q))
		}
		_, err := s.client.ResumeQueue(r.ctx, r.queue)
		must(r.T, err)
		r.awaitState(heldByKey[r.queue], taskraftv1.TaskState_SUCCEEDED)
		q = r.awaitQueue("the held tasks", func(q *taskraftv1.Queue) bool { return q.GetReady()+q.GetRunning() == 0 })
		if q.GetScheduled() != slots+1 || q.GetDead() != 0 {
			r.Errorf("want %d snoozed tasks, and no dead one: %v", slots+1, q)
		}
	})
}

// The schedules of two versions of an application.
var (
	oldVersion = deployment{worker: "old", app: "shop", crons: map[string]string{"report": "@daily", "purge": "@every 1s"}}
	newVersion = deployment{worker: "new", app: "shop", crons: map[string]string{"report": "@hourly", "audit": "@yearly"}}
)

func isDormant(s *taskraftv1.Schedule) bool { return s.GetDormantSince() != nil }

func isHourly(s *taskraftv1.Schedule) bool { return s.GetSpec().GetCron() == "@hourly" }

// TestSchedulesFollowDeployments is conformance case 28.
func TestSchedulesFollowDeployments(t *testing.T) {
	s := prepareControlsEnv(t)
	s.startMasters(t, "")
	s.deploy(t, oldVersion)
	versions := map[string]uint64{}
	s.forEach(t, "create", func(r *caseRun) {
		report := r.getSchedule("report")
		if report.GetApp() != "shop" {
			r.Errorf("want the application shop: %v", report)
		}
		versions[r.queue] = report.GetVersion()
		r.awaitSchedule("purge", "a run", func(s *taskraftv1.Schedule) bool { return s.GetLastRun().GetState() == taskraftv1.TaskState_SUCCEEDED })
	})

	s.deploy(t, deployment{worker: "staging", app: "shop", queueSuffix: "-staging", crons: map[string]string{"report": "@weekly", "purge": "@weekly"}})
	s.deploy(t, newVersion)
	s.killLeader(t)
	s.forEach(t, "rolling", func(r *caseRun) {
		r.awaitSchedule("staging."+r.queue+"-report", "staging's own version", func(s *taskraftv1.Schedule) bool { return s.GetSpec().GetCron() == "@weekly" })
		r.getSchedule("audit")
		if report := r.getSchedule("report"); report.GetVersion() != versions[r.queue] {
			r.Errorf("the schedule has changed while an old worker declares it: %v", report)
		}
		if isDormant(r.getSchedule("purge")) {
			r.Error("the schedule is dormant while an old worker declares it")
		}
	})

	s.stop(t, "old")
	s.deploy(t, newVersion) // a new session declares without waiting for the next repeat
	fired := map[string]uint64{}
	s.forEach(t, "deployed", func(r *caseRun) {
		r.awaitSchedule("report", "the new definition", isHourly)
		fired[r.queue] = r.awaitSchedule("purge", "the dormancy", isDormant).GetFiredTotal()
	})

	s.stop(t, "new")
	s.forEach(t, "zero", func(r *caseRun) {
		if purge := r.getSchedule("purge"); !isDormant(purge) || purge.GetFiredTotal() != fired[r.queue] {
			r.Error(invariant.Violation("S11", "want a dormant schedule that has fired %d times: %v", fired[r.queue], purge))
		}
		if audit := r.getSchedule("audit"); isDormant(audit) || len(audit.GetNextTimes()) == 0 {
			r.Errorf("the schedule has stopped with the last worker: %v", audit)
		}
	})

	s.deploy(t, oldVersion)
	s.forEach(t, "rollback", func(r *caseRun) {
		r.awaitSchedule("report", "the old definition", func(s *taskraftv1.Schedule) bool { return !isHourly(s) })
		r.awaitSchedule("purge", "another run", func(s *taskraftv1.Schedule) bool { return s.GetFiredTotal() > fired[r.queue] })
		r.awaitSchedule("audit", "the dormancy", isDormant)
	})
}
