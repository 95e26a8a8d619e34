package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"os"
	"strconv"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	blobsPath = "/v1/blobs"
	mimeBytes = "application/octet-stream"
)

// propagateBlobsHeader copies the request's Taskraft-Blobs header to the metadata of the gRPC call.
// The header tells the API that the client can download large values separately.
func propagateBlobsHeader(ctx context.Context) context.Context {
	if !headersFromContext(ctx).acceptsBlobs {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, blobref.Header, "1")
}

// serveBlobs is the gateway middleware that serves blob uploads and downloads as raw bytes instead
// of JSON.
func (h *Handler) serveBlobs(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, parameters map[string]string) {
		transfer := h.upload
		if _, isDownload := parameters["blob"]; isDownload {
			transfer = h.download
		} else if r.URL.Path != blobsPath {
			next(w, r, parameters)
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		fields := r.URL.Query()
		fields.Del(redirectParam)
		for name, value := range parameters {
			fields.Set(name, value)
		}
		if err := transfer(w, r.WithContext(ctx), fields); err != nil {
			handleError(ctx, h.mux, plainMarshaler, w, r, err)
		}
	}
}

func parseQueryFields(m proto.Message, fields url.Values) error {
	if err := (strictQueryParser{}).Parse(m, fields, utilities.NewDoubleArray(nil)); err != nil {
		return malformedError(err.Error())
	}
	return nil
}

func (h *Handler) upload(w http.ResponseWriter, r *http.Request, fields url.Values) error {
	upload := &taskraftv1.Upload{Size: uint32(min(max(r.ContentLength, 0), math.MaxUint32))}
	if err := parseQueryFields(upload, fields); err != nil {
		return err
	}
	if upload.GetSize() == 0 {
		return malformedError("an upload needs a body that is not empty, and its size as Content-Length or as the parameter size")
	}
	blobs := taskraftv1.NewBlobServiceClient(h.cfg.Conn)
	if r.Header.Get("Expect") != "" { // A client that sends Expect: 100-continue holds its body back until the handler starts to read. Validate the upload first, so that the body of a rejected upload is never sent.
		if _, err := blobs.PrepareUpload(r.Context(), &taskraftv1.PrepareUploadRequest{Upload: upload}); err != nil {
			return err
		}
	}
	stream, err := blobs.UploadBlob(r.Context())
	if err != nil {
		return err
	}
	resp, recvErr := new(taskraftv1.UploadBlobResponse), make(chan error, 1)
	// This goroutine does not leak, because RecvMsg returns when the request's context is
	// cancelled.
	go func() { recvErr <- stream.RecvMsg(resp) }()
	// Read the whole body even after an early response. Otherwise most clients would report a
	// broken connection instead of that response.
	_ = stream.Send(&taskraftv1.UploadBlobRequest{Upload: upload}) // RecvMsg reports the error
	for buf, body := make([]byte, 64<<10), io.LimitReader(r.Body, 2*blobref.MaxSize); err == nil; {
		var n int
		n, err = body.Read(buf)
		_ = stream.Send(&taskraftv1.UploadBlobRequest{Data: buf[:n]})
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return statusError(codes.Unavailable, reason.SlowRequest, "the upload has stalled: send it again")
	}
	if err = cmp.Or(stream.CloseSend(), <-recvErr); err == nil {
		runtime.ForwardResponseMessage(runtime.NewServerMetadataContext(r.Context(), runtime.ServerMetadata{}), h.mux, plainMarshaler, w, r, resp, decorateResponse)
	}
	return err
}

func (h *Handler) download(w http.ResponseWriter, r *http.Request, fields url.Values) error {
	req := new(taskraftv1.DownloadBlobRequest)
	if err := parseQueryFields(req, fields); err != nil {
		return err
	}
	stream, err := taskraftv1.NewBlobServiceClient(h.cfg.Conn).DownloadBlob(r.Context(), req)
	if err != nil {
		return err
	}
	m, err := stream.Recv()
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", mimeBytes) // browsers must never render a blob as a page
	w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="task-%d-%.8s"`, req.GetId(), req.GetBlob()))
	// also lets the client detect a truncated download
	w.Header().Set("Content-Length", strconv.Itoa(blobref.Size(m.GetBlob())))
	w.Header().Set("ETag", strconv.Quote(m.GetBlob()))
	for err == nil && !headersFromContext(r.Context()).isHead {
		if _, err = w.Write(m.GetData()); err == nil {
			m, err = stream.Recv()
		}
	}
	return nil
}
