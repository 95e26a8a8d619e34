package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/verify/checker"
)

// silenceKinds are faults that exercise the followers' agreement that the leader is unresponsive.
var silenceKinds = []faultKind{
	{name: "pause leader", inject: pauseLeader},
	{name: "pause all followers", inject: pauseFollowers},
	{name: "cut leader off link by link", inject: partitionLeaderLinkByLink},
	{name: "freeze leader under HTTP", inject: freezeUnderHTTP},
}

// pauseLeader freezes the leader for about as long as the followers need to suspect it, so that it
// resumes before, during or just after the election.
func pauseLeader(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	m, term, err := inj.targetLeader(ctx, f)
	if err != nil {
		return "", err
	}
	return inj.freezeBriefly(ctx, term, inj.randomDuration(0.25, 0.65), m)
}

// pauseFollowers freezes all followers together. When they resume, they have received nothing for
// longer than the silence period, although the leader was never unresponsive.
func pauseFollowers(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	_, term, err := inj.targetLeader(ctx, f)
	if err != nil {
		return "", err
	}
	followers, err := inj.bed.cluster.Followers(ctx)
	if err != nil {
		return "", err
	}
	f.Target = "rest"
	return inj.freezeBriefly(ctx, term, inj.randomDuration(0.3, 0.4), followers...)
}

// freezeBriefly freezes masters for d, and reports the terms before and after.
func (inj *injector) freezeBriefly(ctx context.Context, term uint64, d time.Duration, masters ...*localcluster.Master) (string, error) {
	var err error
	for _, m := range masters {
		err = errors.Join(err, m.Process().Freeze())
	}
	err = errors.Join(err, sleep.For(ctx, d))
	for _, m := range masters {
		err = errors.Join(err, m.Process().Thaw())
	}
	if err = errors.Join(err, sleep.For(ctx, 500*time.Millisecond)); err != nil {
		return "", err
	}
	_, newTerm, err := inj.targetLeader(ctx, new(checker.Fault))
	return fmt.Sprintf("frozen for %d ms in term %d, a leader in term %d", d.Milliseconds(), term, newTerm), err
}

// partitionLeaderLinkByLink cuts the leader's link to one follower, and later to the other. By then
// the first follower has stopped following the leader.
func partitionLeaderLinkByLink(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	return inj.disconnectLeader(ctx, f, func(m *localcluster.Master) error {
		others := inj.otherMasterNames(m)
		err := errors.Join(inj.bed.net.Block([]string{m.Name}, others[:1]), sleep.For(ctx, inj.randomDuration(0.2, 2)))
		return errors.Join(err, partition(inj.bed.net, []string{m.Name}, others))
	})
}

// httpTimeout is far longer than a failover, and far shorter than TCP's own timeout.
const httpTimeout = 15 * time.Second

// freezeUnderHTTP has a follower forward a request to a frozen leader. The next leader must answer it.
func freezeUnderHTTP(ctx context.Context, inj *injector, f *checker.Fault) (string, error) {
	via, err := inj.targetFollower(ctx, f)
	if err != nil {
		return "", err
	}
	m, _, err := inj.targetLeader(ctx, f)
	if err != nil || m == via {
		return "", err
	}
	if err := m.Process().Freeze(); err != nil {
		return "", err
	}
	startTime := time.Now()
	status, err := getStatus(ctx, "http://"+via.HTTP+"/v1/queues?consistency=LINEARIZABLE")
	effect := fmt.Sprintf("%s answered with %d after %d ms", via.Name, status, time.Since(startTime).Milliseconds())
	if err == nil && status != http.StatusOK {
		err = errors.New(effect)
	}
	return effect, errors.Join(err, m.Process().Thaw(), inj.bed.cluster.AwaitCatchUp(ctx, m))
}

func getStatus(ctx context.Context, url string) (int, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}
	direct := http.Client{Timeout: httpTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := direct.Do(r)
	if err != nil {
		return 0, err
	}
	return resp.StatusCode, resp.Body.Close()
}
