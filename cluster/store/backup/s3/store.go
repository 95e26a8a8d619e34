package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Scheme is the prefix of an S3 store's URL.
const Scheme = "s3://"

// Config describes a store. The first source of credentials that is set is used.
type Config struct {
	URL      string // s3://BUCKET or s3://BUCKET/PREFIX
	Endpoint string // https://HOST[:PORT], or http://
	Region   string // if empty, the endpoint is queried
	// URLStyle puts the bucket's name into the "host" or the "path" of a request. Any other value
	// selects the host for Amazon, Google and Alibaba, and the path for other endpoints.
	URLStyle string

	// SSE asks the store to encrypt each upload: SSEManaged, SSEKMS, or empty to send no header.
	SSE string
	// KMSKeyID is the key for SSEKMS. If it is empty, the store chooses the key.
	KMSKeyID string

	CredentialsFile string // in the format of ~/.aws/credentials, with the profile "default"
	// InstanceRole gets credentials from the platform. Without it, no metadata service is contacted.
	InstanceRole                       bool
	AccessKey, SecretKey, SessionToken string

	transport http.RoundTripper // set by tests
}

// The values of Config.SSE, which are those of the header x-amz-server-side-encryption.
const (
	SSEManaged = "AES256"
	SSEKMS     = "aws:kms"
)

var bucketLookups = map[string]minio.BucketLookupType{"host": minio.BucketLookupDNS, "path": minio.BucketLookupPath}

// Store implements chain.Store.
type Store struct {
	client         *minio.Client
	bucket, prefix string
	encryption     encrypt.ServerSide // nil if uploads have no header for it
}

// New validates the configuration and returns a Store. It does not contact the store.
func New(c Config) (*Store, error) {
	bucket, prefix, _ := strings.Cut(strings.TrimPrefix(c.URL, Scheme), "/")
	if err := s3utils.CheckValidBucketName(bucket); err != nil {
		return nil, fmt.Errorf("invalid bucket: %w", err)
	}
	prefix = strings.Trim(prefix, "/")
	if prefix != "" {
		prefix += "/"
	}
	u, err := url.Parse(c.Endpoint)
	if err != nil || (u.Scheme != "https" && u.Scheme != "http") || strings.TrimSuffix(c.Endpoint, "/") != u.Scheme+"://"+u.Host {
		return nil, errors.New("an S3 store needs an endpoint of the form https://HOST[:PORT]")
	}
	creds, err := c.credentials()
	if err != nil {
		return nil, err
	}
	encryption, err := c.serverSideEncryption()
	if err != nil {
		return nil, err
	}
	client, err := minio.New(u.Host, &minio.Options{
		Creds: creds, Secure: u.Scheme == "https", Region: c.Region, BucketLookup: bucketLookups[c.URLStyle],
		MaxRetries: 3, Transport: c.transport,
	})
	if err != nil {
		return nil, fmt.Errorf("invalid endpoint: %w", err)
	}
	// The client would replace each of Amazon's endpoints with the dual-stack endpoint, which a
	// firewall or a private network that was set up for the configured name does not pass.
	client.SetS3EnableDualstack(strings.Contains(u.Host, ".dualstack."))
	return &Store{client: client, bucket: bucket, prefix: prefix, encryption: encryption}, nil
}

func (c Config) serverSideEncryption() (encrypt.ServerSide, error) {
	switch {
	case c.SSE == SSEKMS || (c.SSE == "" && c.KMSKeyID != ""):
		return encrypt.NewSSEKMS(c.KMSKeyID, nil)
	case c.KMSKeyID != "":
		return nil, fmt.Errorf("server-side encryption with %s takes no KMS key", c.SSE)
	case c.SSE == SSEManaged:
		return encrypt.NewSSE(), nil
	}
	return nil, nil
}

func (c Config) credentials() (*credentials.Credentials, error) {
	switch {
	case c.CredentialsFile != "":
		creds := credentials.NewFileAWSCredentials(c.CredentialsFile, "default")
		// The parser's errors quote the file, which is secret.
		if v, err := creds.GetWithContext(nil); err != nil || v.AccessKeyID == "" || v.SecretAccessKey == "" {
			return nil, fmt.Errorf("cannot read aws_access_key_id and aws_secret_access_key from the section [default] of %s", c.CredentialsFile)
		}
		return creds, nil
	case c.InstanceRole:
		return credentials.NewIAM(""), nil
	case c.AccessKey != "" && c.SecretKey != "":
		return credentials.NewStaticV4(c.AccessKey, c.SecretKey, c.SessionToken), nil
	}
	return nil, errors.New("an S3 store needs credentials")
}

// Put uploads an object, in parts if it is large.
func (s *Store) Put(ctx context.Context, name string, content *io.SectionReader) error {
	// Content-MD5 is the integrity check that all compatible stores support, unlike chunked signatures.
	options := minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true, ServerSideEncryption: s.encryption}
	_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, content, content.Size(), options)
	return classify(err)
}

// Get downloads an object from a byte offset.
func (s *Store) Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	var options minio.GetObjectOptions
	if offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	body, _, header, err := minio.Core{Client: s.client}.GetObject(ctx, s.bucket, s.prefix+name, options)
	if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return http.NoBody, nil
	}
	if err != nil {
		return nil, classify(err)
	}
	content := objectBody{body}
	if header.Get("Content-Range") == "" { // a store or a proxy may ignore the range, and send the whole object
		if _, err := io.Copy(io.Discard, io.LimitReader(content, offset)); err != nil {
			return nil, errors.Join(err, body.Close())
		}
	}
	return content, nil
}

// List calls found for each object under dir, or for all objects if dir is empty.
func (s *Store) List(ctx context.Context, dir string, found func(name string, size int64)) error {
	if dir != "" {
		dir += "/"
	}
	for o := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix + dir, Recursive: true}) {
		if o.Err != nil {
			return classify(o.Err)
		}
		found(strings.TrimPrefix(o.Key, s.prefix), o.Size)
	}
	return classify(ctx.Err()) // a cancelled listing can end without an error
}

// Delete removes an object. It succeeds if the object is missing, which Google Cloud Storage reports
// as an error.
func (s *Store) Delete(ctx context.Context, name string) error {
	err := classify(s.client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{}))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
