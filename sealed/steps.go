package sealed

import (
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

// stepSealer implements worker.Sealer for one attempt. It encrypts steps in the same way as
// results.
type stepSealer struct {
	keys      *Keys
	task      *worker.Task // the task as it arrived, still encrypted
	keyPrefix string       // identifies the key of the task's payload
}

func (s *stepSealer) SealStep(r worker.Result) (worker.Result, error) {
	data, err := s.keys.seal(purposeResult, s.task.Queue, s.task.Kind, plaintext{data: r.Data, contentType: r.ContentType, keyPrefix: s.keyPrefix})
	return worker.Result{Data: data, ContentType: ContentType}, err
}

func (s *stepSealer) OpenStep(r worker.Result) (worker.Result, error) {
	return s.open(s.task.Queue, s.task.Kind, r)
}

func (s *stepSealer) open(queue, kind string, r worker.Result) (worker.Result, error) {
	if s.keys.allowPlain && r.ContentType != ContentType {
		return r, nil
	}
	c, err := s.keys.open(purposeResult, queue, kind, r.Data, r.ContentType)
	return worker.Result{Data: c.data, ContentType: c.contentType}, err
}

func (s *stepSealer) SealCall(t *taskraftv1.TaskSpec) (*taskraftv1.TaskSpec, error) {
	t = proto.CloneOf(t)
	data, err := s.keys.sealPayload(t.GetQueue(), t.GetKind(), plaintext{data: t.GetPayload(), contentType: t.GetContentType(), keyPrefix: s.keyPrefix})
	t.Payload, t.ContentType = data, ContentType
	return t, err
}

func (s *stepSealer) OpenCall(t *taskraftv1.TaskSpec, r worker.Result) (worker.Result, error) {
	return s.open(t.GetQueue(), t.GetKind(), r)
}

func (s *stepSealer) OpenInput(in worker.Input) (worker.Input, error) {
	spec := &taskraftv1.TaskSpec{Queue: in.Queue, Kind: in.Kind, Payload: in.Payload, ContentType: in.ContentType}
	decrypted, err := s.keys.Open(&taskraftv1.Task{Id: in.ID, State: in.State, Spec: spec, Result: in.Result.Data, ResultContentType: in.Result.ContentType})
	in.Payload = decrypted.GetSpec().GetPayload()
	in.ContentType = decrypted.GetSpec().GetContentType()
	in.Result = worker.Result{Data: decrypted.GetResult(), ContentType: decrypted.GetResultContentType()}
	return in, err
}
