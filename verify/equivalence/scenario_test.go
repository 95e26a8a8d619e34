package equivalence

import (
	"fmt"
	"math/rand/v2"
)

// action is one statement of a handler.
type action struct {
	kind      actionKind
	name      string
	children  []*program // the child tasks of a callAction
	recipient *program   // the task that a notifyAction signals
}

type actionKind int

const (
	stepAction    actionKind = iota // has a side effect, and records its result
	callAction                      // runs child tasks, and reads their results
	sleepAction                     // sleeps for a few seconds
	approveAction                   // waits for a signal from the operator, who first deletes the finished children
	listenAction                    // waits for another task's notifyAction
	notifyAction                    // a step that signals another task
	failAction                      // fails the attempt, once
	dieAction                       // makes the task DEAD until the operator retries it, once
	collectAction                   // reads the results of a batch, as its callback
	publishAction                   // publishes a value
	answerAction                    // like approveAction, but the handler answers the signal
)

// program is a task together with its handler. The program's name is the task's kind.
type program struct {
	name, queue string
	hasPayload  bool
	actions     []action
}

// submission is one call of a producer.
type submission struct {
	tasks    []*program
	callback *program // if set, the tasks form a batch
}

// scenario is the workload that a seed generates.
type scenario struct {
	submissions []submission
	programs    map[string]*program
}

// The queue "reports" keeps one result for a week, and nothing handles the dead letters of the queue "junk".
const reports, junk = "reports", "junk"

var workQueues = []string{"a", "b"}

func randomScenario(seed uint64) *scenario {
	rng := rand.New(rand.NewPCG(seed, 0))
	s := &scenario{programs: make(map[string]*program)}
	submit := func(p *program) { s.submissions = append(s.submissions, submission{tasks: []*program{p}}) }
	submit(s.addProgram(reports))
	var senders []*program
	for range 12 {
		queue := workQueues[rng.IntN(len(workQueues))]
		if rng.IntN(4) == 0 {
			s.submissions = append(s.submissions, s.randomBatch(rng, queue))
			continue
		}
		p := s.randomWorkflow(rng, queue, 0)
		submit(p)
		if rng.IntN(3) == 0 { // the task occupies its capacity until a later task runs
			p.actions = append(p.actions, action{kind: listenAction, name: "notified"})
			sender := s.addProgram(queue)
			sender.actions = []action{{kind: notifyAction, name: "notify", recipient: p}}
			senders = append(senders, sender)
		}
		if len(senders) > 0 && rng.IntN(2) == 0 {
			submit(senders[0])
			senders = senders[1:]
		}
	}
	for _, sender := range senders {
		submit(sender)
	}
	return s
}

func (s *scenario) addProgram(queue string) *program {
	p := &program{name: fmt.Sprint("p", len(s.programs)), queue: queue}
	s.programs[p.name] = p
	return p
}

func (s *scenario) randomBatch(rng *rand.Rand, queue string) submission {
	batch := submission{callback: s.addProgram(queue)}
	batch.callback.actions = []action{{kind: collectAction, name: "collect"}}
	for range 1 + rng.IntN(15) {
		batch.tasks = append(batch.tasks, s.addProgram(queue))
	}
	return batch
}

func (s *scenario) randomWorkflow(rng *rand.Rand, queue string, depth int) *program {
	p := s.addProgram(queue)
	p.hasPayload = rng.IntN(2) == 0
	kinds := []actionKind{stepAction, stepAction, stepAction, sleepAction, failAction, publishAction}
	if depth < 2 {
		kinds = append(kinds, callAction, callAction)
	}
	if depth == 0 {
		kinds = append(kinds, approveAction, approveAction, answerAction, dieAction)
	}
	for i := range rng.IntN(8 >> depth) {
		a := action{kind: kinds[rng.IntN(len(kinds))], name: fmt.Sprint("s", i)}
		if a.kind == callAction {
			for range 1 + rng.IntN(3) {
				a.children = append(a.children, s.randomWorkflow(rng, workQueues[rng.IntN(len(workQueues))], depth+1))
			}
		}
		p.actions = append(p.actions, a)
	}
	return p
}
