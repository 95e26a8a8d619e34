package s3

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"

	"github.com/minio/minio-go/v7"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
)

// classify wraps an error of the S3 client in fs.ErrNotExist if the object is missing, and in
// chain.ErrUnavailable if the same request may succeed later. It returns other errors, such as a
// rejection of the credentials, unchanged.
func classify(err error) error {
	switch {
	case err == nil:
		return nil
	case minio.ToErrorResponse(err).Code == minio.NoSuchKey:
		return fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	case isTemporary(err):
		return fmt.Errorf("%w: %w", chain.ErrUnavailable, err)
	}
	return err
}

func isTemporary(err error) bool {
	response, isResponse := errors.AsType[minio.ErrorResponse](err)
	if !isResponse {
		_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
		return !isUntrusted && !errors.Is(err, http.ErrSchemeMismatch)
	}
	switch response.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented:
		return false
	}
	return response.StatusCode >= http.StatusInternalServerError || response.Code == "RequestTimeout"
}

// objectBody is the body of a download. It classifies the errors of reading.
type objectBody struct{ io.ReadCloser }

func (b objectBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		return n, io.EOF
	}
	return n, classify(err)
}
