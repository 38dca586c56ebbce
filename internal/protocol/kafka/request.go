package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/fair"
)

// An api is a kind of request, with the versions that the node offers.
type api struct {
	key         kmsg.Key
	min, max    int16
	beforeLogin bool
	// handle fills in the response, which has the request's version. nil: the kind has code of its own in conn.handle.
	handle func(*conn, kmsg.Request, kmsg.Response)
}

// handler adapts a method for api.handle.
func handler[Q kmsg.Request, R kmsg.Response](f func(*conn, Q, R)) func(*conn, kmsg.Request, kmsg.Response) {
	return func(c *conn, req kmsg.Request, resp kmsg.Response) { f(c, req.(Q), resp.(R)) }
}

// apis has the whole ranges of Kafka 4.4. Clients send high versions without asking, and infer features from low ones:
// librdkafka 2.3 compresses only if Produce 0 is listed.
var apis []api

func init() {
	apis = []api{
		{kmsg.Produce, 0, 13, false, nil},
		{kmsg.Fetch, 4, 18, false, nil},
		{kmsg.ListOffsets, 1, 11, false, handler((*conn).listOffsets)},
		{kmsg.Metadata, 0, 13, false, handler((*conn).metadata)},
		{kmsg.OffsetCommit, 2, 10, false, handler((*conn).commitOffsets)},
		{kmsg.OffsetFetch, 1, 10, false, handler((*conn).fetchOffsets)},
		{kmsg.FindCoordinator, 0, 6, false, handler((*conn).findCoordinator)},
		{kmsg.JoinGroup, 0, 9, false, handler((*conn).joinGroup)},
		{kmsg.Heartbeat, 0, 4, false, handler((*conn).heartbeat)},
		{kmsg.LeaveGroup, 0, 5, false, handler((*conn).leaveGroup)},
		{kmsg.SyncGroup, 0, 5, false, handler((*conn).syncGroup)},
		{kmsg.DescribeGroups, 0, 6, false, handler((*conn).describeGroups)},
		{kmsg.ListGroups, 0, 5, false, handler((*conn).listGroups)},
		{kmsg.SASLHandshake, 0, 1, true, handler((*conn).saslHandshake)},
		{kmsg.ApiVersions, 0, 4, true, handler((*conn).apiVersions)},
		{kmsg.CreateTopics, 2, 7, false, handler((*conn).createTopics)},
		{kmsg.DeleteTopics, 1, 6, false, handler((*conn).deleteTopics)},
		{kmsg.DeleteRecords, 0, 2, false, handler((*conn).deleteRecords)},
		{kmsg.InitProducerID, 0, 5, false, handler((*conn).initProducerID)},
		{kmsg.DescribeConfigs, 1, 4, false, handler((*conn).describeConfigs)},
		{kmsg.AlterConfigs, 0, 2, false, handler((*conn).replaceConfigs)},
		{kmsg.SASLAuthenticate, 0, 2, true, handler((*conn).saslAuthenticate)},
		{kmsg.CreatePartitions, 0, 3, false, handler((*conn).createPartitions)},
		{kmsg.DeleteGroups, 0, 3, false, handler((*conn).deleteGroups)},
		{kmsg.IncrementalAlterConfigs, 0, 1, false, handler((*conn).alterConfigs)},
		{kmsg.OffsetDelete, 0, 0, false, handler((*conn).deleteOffsets)},
		{kmsg.ConsumerGroupHeartbeat, 0, 1, false, handler((*conn).consumerHeartbeat)},
		{kmsg.ConsumerGroupDescribe, 0, 1, false, handler((*conn).describeConsumerGroups)},

		{kmsg.ShareGroupHeartbeat, 1, 1, false, handler((*conn).shareHeartbeat)},
		{kmsg.ShareGroupDescribe, 1, 1, false, handler((*conn).describeShareGroups)},
		{kmsg.ShareFetch, 1, 2, false, handler((*conn).shareFetch)},
		{kmsg.ShareAcknowledge, 1, 2, false, handler((*conn).shareAcknowledge)},
		{kmsg.DescribeShareGroupOffsets, 0, 1, false, handler((*conn).describeShareOffsets)},
		{kmsg.DeleteShareGroupOffsets, 0, 0, false, handler((*conn).deleteShareOffsets)},

		{kmsg.AddPartitionsToTxn, 0, 3, false, handler((*conn).addPartitions)},
		{kmsg.AddOffsetsToTxn, 0, 4, false, handler((*conn).addOffsets)},
		{kmsg.EndTxn, 0, 4, false, handler((*conn).endTransaction)},
		{kmsg.TxnOffsetCommit, 0, 4, false, handler((*conn).commitInTransaction)},
		{kmsg.DescribeTransactions, 0, 0, false, handler((*conn).describeTransactions)},
		{kmsg.ListTransactions, 0, 2, false, handler((*conn).listTransactions)},

		{kmsg.DescribeLogDirs, 1, 4, false, handler((*conn).describeLogDirs)},
		{kmsg.DescribeCluster, 0, 2, false, handler((*conn).describeCluster)},
		{kmsg.ListConfigResources, 0, 1, false, handler((*conn).listConfigResources)},
		{kmsg.DescribeTopicPartitions, 0, 0, false, handler((*conn).describePartitions)},
		{kmsg.ListPartitionReassignments, 0, 0, false, emptyAnswer},
		{kmsg.DescribeClientQuotas, 0, 1, false, handler((*conn).describeClientQuotas)},
		{kmsg.DescribeUserSCRAMCredentials, 0, 0, false, emptyAnswer},

		{kmsg.DescribeACLs, 1, 3, false, noACLs.answer},
		{kmsg.CreateACLs, 1, 3, false, noACLs.answer},
		{kmsg.DeleteACLs, 1, 3, false, noACLs.answer},
		{kmsg.AlterClientQuotas, 0, 1, false, noClientQuotas.answer},
		{kmsg.AlterUserSCRAMCredentials, 0, 0, false, noCredentials.answer},
		{kmsg.AlterShareGroupOffsets, 0, 0, false, noShareReset.answer},
		{kmsg.ElectLeaders, 0, 2, false, noSteering.answer},
		{kmsg.AlterPartitionAssignments, 0, 1, false, noSteering.answer},
		{kmsg.DescribeQuorum, 0, 2, false, noSteering.answer},
	}
}

// apiOf returns the api with a key; nil if the key is unknown.
func apiOf(key kmsg.Key) *api {
	for i := range apis {
		if apis[i].key == key {
			return &apis[i]
		}
	}
	return unserved(key)
}

// sizeLimit returns the most bytes of a request.
func (s *Server) sizeLimit(a *api) int64 {
	switch a.key {
	case kmsg.Produce:
		return s.service.MaxMessageSize + 1<<20 // the largest batch, and the rest of its request
	case kmsg.SASLAuthenticate:
		return 64 << 10 // tokens with many claims
	case kmsg.ApiVersions, kmsg.SASLHandshake:
		return 2 << 10
	case kmsg.JoinGroup, kmsg.SyncGroup:
		return 2 << 20
	}
	return 1 << 20
}

// A header is the header of a request. clientID is valid as long as the request's frame.
type header struct {
	key         kmsg.Key
	version     int16
	correlation int32
	clientID    []byte
}

// A requestReader reads the fields of a request that kmsg does not decode. The first fault sets Bad.
type requestReader struct {
	amqp.Cursor
	flexible bool // the version has compact lengths and tagged fields (KIP-482)
}

func (r *requestReader) int16() int16 { return int16(r.Octet())<<8 | int16(r.Octet()) }

func (r *requestReader) int32() int32 { return int32(r.int16())<<16 | int32(uint16(r.int16())) }

// length reads the length of an array or of bytes; -1 for null. No length exceeds the rest of the request.
func (r *requestReader) length() int { return r.lengthOf(r.int32) }

func (r *requestReader) lengthOf(fixed func() int32) int {
	var n int64
	if r.flexible {
		n = int64(r.Uvarint()) - 1
	} else {
		n = int64(fixed())
	}
	if n < -1 || n > int64(len(r.Rest)) {
		r.Rest, r.Bad = nil, true
		return -1
	}
	return int(n)
}

// text reads a string that may be null.
func (r *requestReader) text() []byte {
	return r.take(r.lengthOf(func() int32 { return int32(r.int16()) }))
}

func (r *requestReader) take(n int) []byte {
	if n < 0 {
		return nil
	}
	return r.Take(uint64(n))
}

func (r *requestReader) skipTags() {
	if !r.flexible {
		return
	}
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		r.Uvarint()
		r.Take(r.Uvarint())
	}
}

// flexibleProduce is the first flexible version of Produce.
const flexibleProduce = 9

// handle handles a request whose key is known, or a token after SaslHandshake 0.
func (c *conn) handle(frame []byte) {
	if c.login.bareToken {
		c.takeBareToken(frame)
		return
	}
	h, r := &c.header, requestReader{Rest: frame}
	h.key, h.version, h.correlation = kmsg.Key(r.int16()), r.int16(), r.int32()
	h.clientID = r.text() // it is never compact
	switch a := apiOf(h.key); {
	case r.Bad:
		c.fail(errors.New("malformed request header"))
	case h.key == kmsg.ApiVersions && (h.version < a.min || h.version > a.max):
		c.refuseAPIVersions()
	case h.version < a.min || h.version > a.max:
		c.fail(fmt.Errorf("unsupported version %d of %s", h.version, h.key.Name()))
	case !a.beforeLogin && !c.awaitCluster():
	case h.key == kmsg.Produce:
		r.flexible = h.version >= flexibleProduce
		r.skipTags()
		c.produce(&r)
	case c.phase == opening || c.await(time.Time{}, func() bool { return c.answered(0) }):
		c.serve(a, &r)
	}
	h.clientID = nil
}

// serve answers a request other than Produce. r is after the client id.
func (c *conn) serve(a *api, r *requestReader) {
	c.Flush() // batches without acknowledgement precede this request too
	c.decodeAndAnswer(a, r)
	if c.phase != closing {
		c.Out.WaitRoom() // one read may have thousands of requests with large responses
	}
}

func (c *conn) decodeAndAnswer(a *api, r *requestReader) {
	if readsGroups(a.key) { // the size of a group is known only when its memory is taken
		turn := c.srv.groups.Join(fair.Tenant{User: c.User()}, fair.Limits{User: 1})
		defer turn.Done(0)
		if !c.awaitTurn(turn, 0) {
			return
		}
	}
	switch req, err := c.decodeInBudget(r); {
	case err != nil:
		c.fail(fmt.Errorf("malformed %s request: %w", a.key.Name(), err))
	case req != nil:
		c.EndInputTurn() // a join waits for the joins of the user's other connections
		c.answer(a, req)
	}
	c.releaseCharge()
}

func (c *conn) answer(a *api, req kmsg.Request) {
	if fetch, ok := req.(*kmsg.FetchRequest); ok {
		c.fetch(fetch)
	} else {
		resp := req.ResponseKind()
		a.handle(c, req, resp)
		if c.transient && a.key == kmsg.SASLAuthenticate { // no error code of this response is retriable
			return
		}
		c.respond(resp)
	}
	if a.key != kmsg.ApiVersions {
		c.served.Store(true)
	}
}

const (
	// itemsMax is the most elements of all arrays in a request.
	itemsMax = 1 << 15
	// stringMax is the most bytes of a string, as in Kafka. kmsg cannot encode a response with a longer one.
	stringMax = 1<<15 - 1
	// smallRequest is the size in bytes up to which a request is decoded without a turn.
	smallRequest = 16 << 10
)

// decode decodes the body of a request. kmsg allocates an array as soon as the request has one byte left for each
// declared element, which may be a hundred times the request's size. So large requests take turns, and only a request
// within itemsMax is kept. Bytes after the last field are ignored: librdkafka sends some. The request is nil if the
// connection is closing.
func (c *conn) decode(r *requestReader) (kmsg.Request, error) {
	req := kmsg.RequestForKey(int16(c.header.key))
	req.SetVersion(c.header.version)
	r.flexible = req.IsFlexible()
	r.skipTags()
	large := len(r.Rest) > smallRequest
	if large {
		var tenant fair.Tenant // all clients before their login are one tenant
		if c.phase == open {
			tenant = c.Access().Tenant()
		}
		turn := c.srv.decoding.Join(tenant, fair.Limits{Node: 1})
		defer turn.Done(len(r.Rest))
		if c.phase == opening { // awaitTurn would remove the deadline of the handshake
			turn.Wait(context.Background())
		} else if !c.awaitTurn(turn, 0) {
			return nil, nil
		}
	}
	switch err := req.ReadFrom(r.Rest); {
	case err != nil:
		return nil, err
	case large && countItems(reflect.ValueOf(req)) > itemsMax:
		return nil, fmt.Errorf("it has more than %d items, or a string of more than %d bytes", itemsMax, stringMax)
	}
	return req, nil
}

// countItems returns the number of elements in all arrays of a decoded value, or any number above itemsMax. A string
// beyond stringMax counts as too many.
func countItems(v reflect.Value) (n int) {
	v = reflect.Indirect(v)
	switch {
	case v.Kind() == reflect.String && v.Len() > stringMax:
		n = itemsMax + 1
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			n += countItems(v.Field(i))
		}
	case v.Kind() == reflect.Map: // unknown tagged fields
		n = v.Len()
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		n = v.Len()
		for i := 0; i < v.Len() && n <= itemsMax; i++ {
			n += countItems(v.Index(i))
		}
	}
	return n
}

// beginResponse appends room for the size, and the header of a response.
func beginResponse(b []byte, correlation int32, flexible bool) []byte {
	b = be.AppendUint32(append(b, 0, 0, 0, 0), uint32(correlation))
	if flexible {
		b = binary.AppendUvarint(b, 0) // tagged fields
	}
	return b
}

// appendResponse appends a whole response.
func appendResponse(b []byte, correlation int32, resp kmsg.Response) []byte {
	start := len(b)
	// A client reads the response to ApiVersions before it knows the versions, so that header never has tags.
	b = resp.AppendTo(beginResponse(b, correlation, resp.IsFlexible() && resp.Key() != int16(kmsg.ApiVersions)))
	be.PutUint32(b[start:], uint32(len(b)-start-sizeBytes))
	return b
}

// respond sends the response to the request being handled.
func (c *conn) respond(resp kmsg.Response) { c.Send(appendResponse(nil, c.header.correlation, resp)) }

// unique returns the first element of list for each key, in order. A request that repeats a name must not multiply the
// size of its response.
func unique[T any, K comparable](list []T, key func(T) K) []T {
	seen, n := make(map[K]struct{}, len(list)), 0
	for _, one := range list {
		if _, repeated := seen[key(one)]; !repeated {
			seen[key(one)], list[n] = struct{}{}, one
			n++
		}
	}
	return list[:n]
}

func itself[T any](v T) T { return v }

// textOf returns a string that may be null; "" for null.
func textOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// nullable is the opposite of textOf.
func nullable(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
