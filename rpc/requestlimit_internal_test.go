package rpc

import (
	"bytes"
	"compress/gzip"
	"context"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A request counts against the limit from before it is decoded until its call returns.
func TestRequestLimiterBoundsMemory(t *testing.T) {
	var in requestLimiter
	// call makes a call with a request of size bytes, and runs then inside its handler.
	call := func(size int, then func()) error {
		handler := func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			if err := decode(nil); err != nil {
				return nil, err
			}
			then()
			return nil, nil
		}
		_, err := in.wrapUnary(handler)(nil, t.Context(), func(v any) error {
			v.(*grpccodec.Incoming).Accept(make([]byte, size))
			return nil
		}, nil)
		return err
	}
	for _, c := range []struct {
		first, second int
		want          codes.Code
	}{
		{maxInflightBytes, 0, codes.OK},
		{maxInflightBytes, 1, codes.ResourceExhausted},
		{maxInflightBytes / 2, maxInflightBytes / 2, codes.OK},
	} {
		var second error
		if err := call(c.first, func() { second = call(c.second, func() {}) }); err != nil || status.Code(second) != c.want {
			t.Errorf("%d and then %d bytes: %v and %v, want %v", c.first, c.second, err, second, c.want)
		}
	}
	if n := in.usedBytes.Load(); n != 0 {
		t.Errorf("%d bytes are still counted", n)
	}
}

func gzipBytes(b []byte) []byte {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	_, _ = z.Write(b) // writing to a buffer cannot fail
	_ = z.Close()
	return out.Bytes()
}

// receiveEncoded passes a message to a call as gRPC does.
func receiveEncoded(ctx context.Context, c *callReservation, encoded []byte) error {
	decode := func(v any) error { return grpccodec.Proto{}.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded)}, v) }
	return c.receive(ctx, decode, new(taskraftv1.TaskSpec))
}

// While the inflater is busy, further messages wait and are charged only their compressed size.
func TestCompressedMessagesWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var in requestLimiter
		counted := func(when string, want int) {
			t.Helper()
			if got := in.usedBytes.Load(); got != int64(want) {
				t.Errorf("%s: %d bytes are counted, want %d", when, got, want)
			}
		}
		plain, _ := proto.Marshal(&taskraftv1.TaskSpec{Payload: make([]byte, 100_000)})
		compressed := gzipBytes(plain)
		receive := func(c *callReservation, encoded []byte) {
			if err := receiveEncoded(t.Context(), c, encoded); err != nil {
				t.Error(err)
			}
		}
		unary := &callReservation{limiter: &in}
		stream := &callReservation{limiter: &in, isStream: true}
		receive(stream, gzipBytes(nil))

		var calls sync.WaitGroup
		decoded := make(chan error)
		for range maxDecompressing {
			calls.Go(func() {
				_ = in.inflater.inflate(t.Context(), compressed, func(mem.BufferSlice) error { return <-decoded })
			})
		}
		synctest.Wait()
		calls.Go(func() { receive(unary, compressed) })
		calls.Go(func() { receive(stream, compressed) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		impatient := &callReservation{limiter: &in}
		if err := receiveEncoded(ctx, impatient, compressed); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("a call with a deadline: %v", err)
		}
		impatient.release()
		counted("while they wait", 2*len(compressed))

		close(decoded)
		calls.Wait()
		counted("after decoding", 2*len(plain))
		unary.release()
		stream.release()
		receive(stream, gzipBytes(append(plain, plain...)))
		counted("after the calls", 0)
	})
}

func TestRejectedCompressedMessages(t *testing.T) {
	plain, _ := proto.Marshal(&taskraftv1.TaskSpec{Payload: make([]byte, 2000)})
	var in requestLimiter
	in.usedBytes.Store(maxInflightBytes - 1000)
	for name, tt := range map[string]struct {
		encoded []byte
		want    codes.Code
	}{
		"no room for its full size": {gzipBytes(plain), codes.ResourceExhausted},
		"incomplete header":         {gzipBytes(plain)[:4], codes.Internal},
		"incomplete body":           {gzipBytes(plain)[:20], codes.Internal},
		"compressed twice":          {gzipBytes(gzipBytes(nil)), codes.Internal},
	} {
		c := &callReservation{limiter: &in, isStream: true}
		if err := receiveEncoded(t.Context(), c, tt.encoded); status.Code(err) != tt.want {
			t.Errorf("%s: %v, want %v", name, err, tt.want)
		}
		c.release()
	}
}

func TestMessagesAreChargedTheirDecodedSize(t *testing.T) {
	plain, _ := proto.Marshal(&taskraftv1.TaskSpec{OnSuccess: slices.Repeat([]*taskraftv1.TaskSpec{{}}, 20_000)})
	decoded := 20_000 * int64(reflect.TypeFor[taskraftv1.TaskSpec]().Size())
	for _, encoded := range [][]byte{plain, gzipBytes(plain)} {
		for _, stream := range []bool{false, true} {
			var in requestLimiter
			in.usedBytes.Store(maxInflightBytes - 2*decoded)
			first := &callReservation{limiter: &in, isStream: stream}
			second := &callReservation{limiter: &in, isStream: stream}
			for i, step := range []struct {
				call    *callReservation
				message []byte
				want    codes.Code
			}{{first, encoded, codes.OK}, {second, encoded, codes.ResourceExhausted}, {first, nil, codes.OK}, {second, encoded, codes.OK}} {
				if err := receiveEncoded(t.Context(), step.call, step.message); status.Code(err) != step.want {
					t.Errorf("%d bytes, stream %t, message %d: %v, want %v", len(encoded), stream, i, err, step.want)
				}
			}
		}
	}
}
