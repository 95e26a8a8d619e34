package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Scheme is the prefix of an S3 store's URL.
const Scheme = "s3://"

// Config describes a store. The first source of credentials that is set is used.
type Config struct {
	URL      string // s3://BUCKET or s3://BUCKET/PREFIX
	Endpoint string // https://HOST[:PORT], or http://
	Region   string // if empty, the endpoint is queried

	CredentialsFile string // in the format of ~/.aws/credentials, with the profile "default"
	// InstanceRole gets credentials from the platform. Without it, no metadata service is contacted.
	InstanceRole                       bool
	AccessKey, SecretKey, SessionToken string
}

// Store implements chain.Store.
type Store struct {
	client         *minio.Client
	bucket, prefix string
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
	client, err := minio.New(u.Host, &minio.Options{Creds: creds, Secure: u.Scheme == "https", Region: c.Region, MaxRetries: 3})
	if err != nil {
		return nil, fmt.Errorf("invalid endpoint: %w", err)
	}
	return &Store{client: client, bucket: bucket, prefix: prefix}, nil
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
	_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, content, content.Size(), minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true})
	return err
}

// Get downloads an object.
func (s *Store) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, _, err := minio.Core{Client: s.client}.GetObject(ctx, s.bucket, s.prefix+name, minio.GetObjectOptions{})
	return body, err
}

// List returns the sizes of the objects under dir, or of all objects if dir is empty.
func (s *Store) List(ctx context.Context, dir string) (map[string]int64, error) {
	if dir != "" {
		dir += "/"
	}
	sizes := make(map[string]int64)
	for o := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix + dir, Recursive: true}) {
		if o.Err != nil {
			return nil, o.Err
		}
		sizes[strings.TrimPrefix(o.Key, s.prefix)] = o.Size
	}
	return sizes, ctx.Err() // a cancelled listing can end without an error
}

// Delete removes an object.
func (s *Store) Delete(ctx context.Context, name string) error {
	return s.client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{})
}
