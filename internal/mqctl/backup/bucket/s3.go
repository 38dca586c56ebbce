package bucket

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// An s3 is a Bucket below a prefix of an S3 bucket.
type s3 struct {
	bucket, prefix string

	mu sync.Mutex // guards clients, and is held while the store is asked which of them it accepts
	// clients has a client for each style of addresses that the store may accept, the likelier one first.
	clients []*minio.Client
}

type dialer = func(ctx context.Context, network, address string) (net.Conn, error)

// attempts is how often a request is made before its failure counts.
const attempts = 4

// openS3 opens BUCKET/PREFIX. The endpoint, the region and the credentials come from the variables and files of AWS's
// own tools.
func openS3(location string, dial dialer) (Bucket, error) {
	name, prefix, _ := strings.Cut(location, "/")
	if name == "" {
		return nil, errors.New("s3:// needs the name of a bucket, as in s3://bucket/prefix")
	}
	address := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com")
	endpoint, err := url.Parse(address)
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || strings.Trim(endpoint.Path, "/") != "" {
		return nil, errors.New("AWS_ENDPOINT_URL is not like https://host:port")
	}
	secure := endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	transport.DialContext = dial
	if file := os.Getenv("AWS_CA_BUNDLE"); file != "" && secure {
		pem, err := os.ReadFile(file)
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if err != nil || !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %s has no readable certificate", file)
		}
	}
	options := minio.Options{
		Creds: credentials.NewChainCredentials([]credentials.Provider{
			&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}, &credentials.IAM{},
		}),
		Secure: secure, Transport: transport, MaxRetries: attempts,
		Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
	}
	styles, err := addressingStyles(endpoint)
	if err != nil {
		return nil, err
	}
	s := &s3{bucket: name, prefix: strings.Trim(path.Clean("/"+prefix), "/")}
	for _, options.BucketLookup = range styles {
		client, err := minio.New(endpoint.Host, &options)
		if err != nil {
			return nil, err
		}
		s.clients = append(s.clients, client)
	}
	return s, nil
}

// addressingStyles returns the styles of addresses to try: HOST/BUCKET (path), and BUCKET.HOST (virtual-hosted).
func addressingStyles(endpoint *url.URL) ([]minio.BucketLookupType, error) {
	switch style := os.Getenv("AWS_S3_ADDRESSING_STYLE"); {
	case style == "virtual":
		return []minio.BucketLookupType{minio.BucketLookupDNS}, nil
	case style != "" && style != "auto" && style != "path":
		return nil, errors.New("AWS_S3_ADDRESSING_STYLE is none of auto, path and virtual")
	case style == "path" || net.ParseIP(endpoint.Hostname()) != nil:
		return []minio.BucketLookupType{minio.BucketLookupPath}, nil
	}
	// The library uses paths, except for the few stores that it knows.
	return []minio.BucketLookupType{minio.BucketLookupAuto, minio.BucketLookupDNS}, nil
}

// client returns the client whose addresses the store accepts. Each store refuses the other style with an error of its
// own, so the first call tries a listing. If the store refuses all styles, the error is that of the first.
func (s *s3) client(ctx context.Context) (*minio.Client, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.clients) == 1 {
		return s.clients[0], nil
	}
	var first error
	for i, client := range s.clients {
		var err error
		options := minio.ListObjectsOptions{Prefix: strings.TrimPrefix(s.prefix+"/", "/"), MaxKeys: 1}
		for o := range client.ListObjectsIter(ctx, s.bucket, options) {
			err = o.Err
			break
		}
		if cmp.Or(err, ctx.Err()) == nil {
			s.clients = s.clients[i : i+1]
			return client, nil
		}
		first = cmp.Or(first, err, ctx.Err())
	}
	return nil, fmt.Errorf("open %s: %w", s, first)
}

// stallTimeout is how long a connection may make no progress. The library has no such limit for a body.
const stallTimeout = 30 * time.Second

func dialWithStallTimeout(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: stallTimeout / 3}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return stallConn{conn}, nil
}

// A stallConn fails if neither a read nor a write begins for stallTimeout. A read is pending during a whole upload, so
// each call extends the deadlines of both directions.
type stallConn struct{ net.Conn }

func (c stallConn) Read(b []byte) (int, error) {
	c.SetDeadline(time.Now().Add(stallTimeout))
	return c.Conn.Read(b)
}

func (c stallConn) Write(b []byte) (int, error) {
	c.SetDeadline(time.Now().Add(stallTimeout))
	return c.Conn.Write(b)
}

func (s *s3) String() string { return "s3://" + path.Join(s.bucket, s.prefix) }

func (s *s3) key(name string) string { return path.Join(s.prefix, name) }

// explain adds the operation to an error, which may be nil.
func (s *s3) explain(operation, name string, err error) error {
	if err == nil {
		return nil
	}
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		err = fs.ErrNotExist
	}
	return fmt.Errorf("%s %s/%s: %w", operation, s, name, err)
}

func (s *s3) Put(ctx context.Context, name string, data []byte) error {
	client, err := s.client(ctx)
	if err != nil {
		return err
	}
	// The store checks the MD5. One request leaves nothing behind if it is interrupted, unlike a multipart upload.
	options := minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true, DisableMultipart: true}
	_, err = client.PutObject(ctx, s.bucket, s.key(name), bytes.NewReader(data), int64(len(data)), options)
	return s.explain("write", name, err)
}

func (s *s3) Get(ctx context.Context, name string, buf []byte) ([]byte, error) {
	client, err := s.client(ctx)
	if err != nil {
		return nil, err
	}
	// The library repeats a request until its response begins, but not if the connection breaks afterwards.
	core := minio.Core{Client: client}
	for attempt := 1; ; attempt++ {
		body, info, _, err := core.GetObject(ctx, s.bucket, s.key(name), minio.GetObjectOptions{})
		if err != nil {
			return nil, s.explain("read", name, err)
		}
		data, err := readFull(body, max(info.Size, 0), buf)
		body.Close()
		if err == nil || attempt == attempts || ctx.Err() != nil {
			return data, s.explain("read", name, err)
		}
	}
}

func (s *s3) List(ctx context.Context, folder string) (objects []Object, err error) {
	client, err := s.client(ctx)
	if err != nil {
		return nil, err
	}
	prefix := s.key(folder) + "/"
	for o := range client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		if o.Err != nil {
			return nil, s.explain("list", folder, o.Err)
		}
		objects = append(objects, Object{folder + "/" + strings.TrimPrefix(o.Key, prefix), o.Size, o.LastModified})
	}
	return objects, ctx.Err() // the iterator just ends with ctx
}

func (s *s3) Delete(ctx context.Context, name string) error {
	client, err := s.client(ctx)
	if err != nil {
		return err
	}
	return s.explain("delete", name, client.RemoveObject(ctx, s.bucket, s.key(name), minio.RemoveObjectOptions{}))
}
