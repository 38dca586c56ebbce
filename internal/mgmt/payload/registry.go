package payload

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/bufbuild/protocompile"
	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/sr"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/warrenmq/warren/internal/config"
)

// Limits of a registry. Any body may name any schema.
const (
	schemasMax    = 512 // in the cache
	referencesMax = 64  // of one schema, direct or not
	lookupsRate   = 20  // in a second
	lookupTimeout = 3 * time.Second
	retryAfter    = 10 * time.Second // a failure
)

// New returns a Decoder that uses the registry of the settings, if they name one. It does not connect.
func New(c config.SchemaRegistry) *Decoder {
	if c.URL == "" {
		return new(Decoder)
	}
	r := &registry{cache: map[int]*schema{}, lookups: rate.NewLimiter(lookupsRate, 5*lookupsRate)}
	secure, err := config.ClientTLS{CAFile: c.CAFile}.Open()
	if err == nil {
		transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: secure, DisableKeepAlives: true}
		options := []sr.ClientOpt{sr.URLs(c.URL), sr.HTTPClient(&http.Client{Transport: transport})}
		if c.User != "" {
			options = append(options, sr.BasicAuth(c.User, c.Password))
		}
		r.client, err = sr.NewClient(options...)
	}
	r.unusable = err
	return &Decoder{registry: r}
}

// A registry is a client of a server with the API of Confluent's Schema Registry.
type registry struct {
	client   *sr.Client
	unusable error // the settings are wrong
	lookups  *rate.Limiter

	mu          sync.Mutex // guards the fields below; held during a lookup
	cache       map[int]*schema
	silentUntil time.Time // the server has not answered
}

// A schema is the result of a lookup. Schemas never change, so only a failure expires.
type schema struct {
	format string
	decode func(data []byte) (json []byte, err error)

	err     error
	expires time.Time
}

var (
	errSilent  = errors.New("the schema registry does not answer")
	errTooMany = errors.New("too many schemas are asked for at once; try again")
)

func (r *registry) schema(ctx context.Context, id int) (*schema, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, now := r.cache[id], time.Now()
	switch {
	case r.unusable != nil:
		return nil, r.unusable
	case s != nil && (s.err == nil || now.Before(s.expires)):
		return s, s.err
	case now.Before(r.silentUntil):
		return nil, errSilent
	case !r.lookups.Allow():
		return nil, errTooMany
	}
	limited, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	s, err := r.lookUp(limited, id)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if _, unanswered := errors.AsType[*url.Error](err); unanswered { // its text has the server's address
		r.silentUntil = time.Now().Add(retryAfter)
		return nil, errSilent
	}
	if refusal, ok := errors.AsType[*sr.ResponseError](err); ok {
		err = fmt.Errorf("the schema registry answers %d %s", refusal.StatusCode, http.StatusText(refusal.StatusCode))
	}
	if err != nil {
		s = &schema{err: err, expires: now.Add(retryAfter)}
	}
	if len(r.cache) == schemasMax {
		clear(r.cache)
	}
	r.cache[id] = s
	return s, err
}

// A source is the text of a schema, under the name by which others refer to it.
type source struct{ name, text string }

func (r *registry) lookUp(ctx context.Context, id int) (*schema, error) {
	root, err := r.client.SchemaByID(ctx, id)
	if err != nil {
		return nil, err
	}
	sources, err := r.appendSources(ctx, nil, "schema-"+strconv.Itoa(id)+".proto", root, map[string]bool{})
	if err != nil {
		return nil, err
	}
	switch root.Type {
	case sr.TypeAvro:
		return compileAvro(sources)
	case sr.TypeProtobuf:
		return compileProtobuf(ctx, sources)
	}
	return &schema{format: "json", decode: func(data []byte) ([]byte, error) {
		var compact bytes.Buffer
		err := json.Compact(&compact, data)
		return compact.Bytes(), err
	}}, nil
}

// appendSources appends the schemas that s refers to, each after its own references, and then s.
func (r *registry) appendSources(
	ctx context.Context, sources []source, name string, s sr.Schema, seen map[string]bool,
) ([]source, error) {
	for _, ref := range s.References {
		if seen[ref.Name] {
			continue
		}
		seen[ref.Name] = true
		if len(seen) > referencesMax {
			return nil, fmt.Errorf("it refers to more than %d schemas", referencesMax)
		}
		other, err := r.client.SchemaByVersion(ctx, ref.Subject, ref.Version)
		if err == nil {
			sources, err = r.appendSources(ctx, sources, ref.Name, other.Schema, seen)
		}
		if err != nil {
			return nil, err
		}
	}
	return append(sources, source{name, s.Schema}), nil
}

func compileAvro(sources []source) (_ *schema, err error) {
	var named avro.SchemaCache
	var s *avro.Schema
	for i := 0; i < len(sources) && err == nil; i++ {
		s, err = named.Parse(sources[i].text)
	}
	return &schema{format: "avro", decode: func(data []byte) ([]byte, error) {
		var value any
		rest, err := s.Decode(data, &value)
		if err == nil && len(rest) > 0 {
			err = fmt.Errorf("%d bytes are left over", len(rest))
		}
		if err != nil {
			return nil, err
		}
		return s.EncodeJSON(value)
	}}, err
}

func compileProtobuf(ctx context.Context, sources []source) (*schema, error) {
	texts := map[string]string{}
	for _, s := range sources {
		texts[s.name] = s.text
	}
	resolver := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(texts)} // never a file
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(resolver)}
	files, err := compiler.Compile(ctx, sources[len(sources)-1].name)
	if err != nil {
		return nil, err
	}
	return &schema{format: "protobuf", decode: func(data []byte) ([]byte, error) {
		indexes, data, err := new(sr.ConfluentHeader).DecodeIndex(data, depthMax)
		if err != nil {
			return nil, err
		}
		var of protoreflect.MessageDescriptor
		among := files[0].Messages()
		for _, i := range indexes {
			if i < 0 || i >= among.Len() {
				return nil, errors.New("the schema lacks the message that the body names")
			}
			of = among.Get(i)
			among = of.Messages()
		}
		if of == nil {
			return nil, errors.New("the body names no message")
		}
		m := dynamicpb.NewMessage(of)
		if err := (proto.UnmarshalOptions{RecursionLimit: 100}).Unmarshal(data, m); err != nil {
			return nil, err
		}
		text, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(m)
		var compact bytes.Buffer // protojson varies its white space on purpose
		if err == nil {
			err = json.Compact(&compact, text)
		}
		return compact.Bytes(), err
	}}, nil
}
