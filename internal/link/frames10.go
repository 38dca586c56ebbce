package link

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"time"

	amqp1 "github.com/Azure/go-amqp"

	"github.com/warrenmq/warren/amqp/amqp10"
)

// A frameFilter stands between go-amqp and a broker, for three reasons:
//
//   - The library decodes each message to Go values, which loses types such as symbol, and the order of maps. So the
//     filter wraps the bytes of each transfer from the broker in a data section, and unwraps those to the broker.
//   - The library trusts its peer, which may be a program of a link's author. So the filter validates each frame, and
//     passes on only the fields that a link needs, within limits.
//   - The library reads without regard to memory, and hides the length of the source. The filter charges deliveries to
//     the limiter, and asks for that length.
//
// The connection has one session, and at most one receiver at a time.
type frameFilter struct {
	*bufferedConn
	fail      func(error) // called when the broker ends the connection, its session or a link, or reading fails
	available chan uint32 // capacity 1: the length of the source, from the latest flow that had it

	// These fields belong to the library's reader:
	out        []byte // the frame for the library
	size       uint64 // bytes of the present delivery so far
	continuing bool   // the next transfer belongs to that delivery
	echoes     bool   // the broker confirms filters that it ignores

	mu        sync.Mutex // guards the fields below; held during a write, so that flows keep their order
	unwrapped []byte
	settles   bool        // the latest link sends settled messages
	flow      amqp10.Flow // what the library has last told the broker of the session and the receiver

	state     sync.Mutex // guards the fields below
	allowance int        // frames other than transfers that the broker may still send
	begun     uint32     // next-outgoing-id of the broker's begin
	source    *attached  // nil before a receiver is attached
	// The receiver's delivery-count, and the value at which its credit ends. Spec: 2.6.7.
	count, limit uint32
}

// attached is what the broker has said when it attached a receiver.
type attached struct {
	deliveryCount uint32
	selects       bool // the selector is in force
}

const (
	// The library queues frames without limit. So each frame to the broker, and each transfer from it, allows the
	// broker answersPerFrame other frames, up to allowanceMax.
	answersPerFrame = 4
	allowanceMax    = 4 * answersPerFrame * windowMax
	rangeMax        = 1 << 16 // deliveries in one disposition; the library visits each
	idleMin         = 200     // milliseconds: the shortest idle timeout for which the library sends heartbeats
	textMax         = 1 << 10 // bytes that are kept of an error's description, and of similar texts
	partMin         = 64      // bytes that a part of a message costs at least

	dataHead = "\x00\x53\x75\xb0" // of a data section, before its length in four bytes
)

var errFlood = errors.New("the broker sends frames that nothing has asked for")

func newFrameFilter(c *bufferedConn, fail func(error)) *frameFilter {
	f := &frameFilter{bufferedConn: c, fail: fail, available: make(chan uint32, 1), allowance: allowanceMax}
	c.in.next = func() error {
		err := f.next()
		if err != nil {
			fail(err)
		}
		return err
	}
	return f
}

// next reads a frame, and prepares what the library gets for the frame.
func (f *frameFilter) next() error {
	r := f.in
	r.frame = append(r.frame[:0], make([]byte, amqp10.FrameOverhead)...)
	if _, err := io.ReadFull(r.in, r.frame); err != nil {
		return err
	}
	size, offset := binary.BigEndian.Uint32(r.frame), 4*uint32(r.frame[4])
	switch head := string(r.frame); {
	case head == amqp10.ProtocolHeader, head == amqp10.SASLHeader, head == amqp10.EmptyFrame:
		r.ready = r.frame
		return nil
	case head[:4] == "AMQP":
		return errors.New("the broker does not speak AMQP 1.0")
	case size > frameMax || offset < amqp10.FrameOverhead || offset > size:
		return fmt.Errorf("a frame of %d bytes has its body at byte %d", size, offset)
	}
	r.frame = append(r.frame, make([]byte, size-amqp10.FrameOverhead)...)
	if _, err := io.ReadFull(r.in, r.frame[amqp10.FrameOverhead:]); err != nil {
		return err
	}
	f.out = amqp10.BeginFrame(f.out[:0], r.frame[5], binary.BigEndian.Uint16(r.frame[6:]))
	var err error
	switch body := r.frame[offset:]; {
	case len(body) == 0:
	case amqp10.Raw(body).Type() == amqp10.TypeTransfer:
		err = f.transfer(body)
	case !f.allow(-1):
		err = errFlood
	default:
		err = f.control(body)
	}
	if err == nil {
		amqp10.SetFrameSize(f.out, len(f.out))
		r.ready = f.out
	}
	return err
}

// allow changes the allowance by n frames, and reports whether the broker is within the allowance.
func (f *frameFilter) allow(n int) bool {
	f.state.Lock()
	defer f.state.Unlock()
	f.allowance = min(f.allowance+n, allowanceMax)
	return f.allowance >= 0
}

// receiver returns the broker's answer to the latest receiver, nil if there is none.
func (f *frameFilter) receiver() *attached {
	f.state.Lock()
	defer f.state.Unlock()
	return f.source
}

// takeCredit counts a delivery, and reports whether the broker had credit for the delivery.
func (f *frameFilter) takeCredit() bool {
	f.state.Lock()
	defer f.state.Unlock()
	f.count++
	return int32(f.limit-f.count) >= 0
}

// transfer charges a part of a message, and appends the part to out as a data section. After the end of the limiter it
// appends nothing, which leaves an empty frame.
func (f *frameFilter) transfer(body []byte) (err error) {
	var t amqp10.Transfer
	part, err := t.Decode(body)
	switch {
	case err != nil:
		return err
	case !f.continuing && !f.takeCredit(): // the library does not check that
		return errFlood
	case t.Aborted: // the limiter would lose count of the deliveries
		return errors.New("the broker has aborted a delivery")
	}
	r, first := f.in, !f.continuing
	if first {
		f.size = 0
	}
	f.size, f.continuing = f.size+uint64(max(len(part), partMin)), t.More
	if r.bodyMax > 0 && f.size > r.bodyMax+frameMax { // the other sections may take as much as a content header
		return errTooLarge
	}
	if first {
		err = r.admit(0, uint64(len(part)))
		r.skip = err == errEnded
	} else if !r.skip {
		r.limiter.Load().add(latest, cost(0, int64(len(part))))
	}
	if r.skip {
		return nil
	}
	f.allow(answersPerFrame)
	t.State = nil
	f.out = binary.BigEndian.AppendUint32(append(t.Append(f.out), dataHead...), uint32(len(part)))
	f.out = append(f.out, part...)
	return err
}

// control appends a performative other than transfer to out.
func (f *frameFilter) control(body []byte) error {
	var c amqp10.Composite
	switch kind := amqp10.Raw(body).Type(); kind {
	case amqp10.TypeSASLMechanisms:
		c = new(amqp10.SASLMechanisms)
	case amqp10.TypeSASLOutcome:
		c = new(amqp10.SASLOutcome)
	case amqp10.TypeOpen:
		c = new(amqp10.Open)
	case amqp10.TypeBegin:
		c = new(amqp10.Begin)
	case amqp10.TypeAttach:
		c = new(amqp10.Attach)
	case amqp10.TypeFlow:
		c = new(amqp10.Flow)
	case amqp10.TypeDisposition:
		c = new(amqp10.Disposition)
	case amqp10.TypeDetach:
		c = new(amqp10.Detach)
	case amqp10.TypeEnd:
		c = new(amqp10.End)
	case amqp10.TypeClose:
		c = new(amqp10.Close)
	default:
		return fmt.Errorf("the broker has sent an unexpected frame, with the descriptor %#x", uint64(kind))
	}
	if _, err := c.Decode(body); err != nil {
		return err
	}
	if err := f.reduce(c); err != nil {
		return err
	}
	f.out = c.Append(f.out)
	return nil
}

// reduce records what a performative says, and leaves only the fields that the library may see.
func (f *frameFilter) reduce(c amqp10.Composite) error {
	switch c := c.(type) {
	case *amqp10.SASLOutcome:
		if c.Code != 0 {
			return errors.New("the login was refused")
		}
	case *amqp10.Open:
		version, _ := amqp10.Text(c.Properties.Get("version"))
		f.echoes = c.Properties.Get("product") == "RabbitMQ" && version < "4.2" // a quirk of RabbitMQ
		*c = amqp10.Open{
			ContainerID: "broker", ChannelMax: c.ChannelMax, IdleTimeOut: c.IdleTimeOut,
			MaxFrameSize: min(max(c.MaxFrameSize, amqp10.FrameMinSize), frameMax),
		}
		if c.IdleTimeOut > 0 {
			c.IdleTimeOut = max(c.IdleTimeOut, idleMin)
		}
	case *amqp10.Begin:
		c.OfferedCapabilities, c.DesiredCapabilities, c.Properties = nil, nil, nil
		f.state.Lock()
		defer f.state.Unlock()
		f.begun = c.NextOutgoingID
	case *amqp10.Attach:
		f.reduceAttach(c)
	case *amqp10.Flow:
		c.Properties, c.Echo, c.LinkCredit.Set = nil, false, c.Handle.Set
		if c.Available.Set {
			f.forgetAvailable()
			f.available <- c.Available.Value
		}
	case *amqp10.Disposition:
		if last := c.Last.Or(c.First); last < c.First || last-c.First >= rangeMax || last == math.MaxUint32 {
			return fmt.Errorf("the deliveries %d to %d cannot be settled on this connection", c.First, last)
		}
		c.State = reduceOutcome(c.State)
	case *amqp10.Detach:
		c.Closed = true // the library would wait for a second detach
		if c.Error != nil {
			c.Error = f.ended(c.Error)
		}
	case *amqp10.End:
		c.Error = f.ended(c.Error)
	case *amqp10.Close:
		c.Error = f.ended(c.Error)
	}
	return nil
}

// reduceAttach is reduce for an attach.
func (f *frameFilter) reduceAttach(a *amqp10.Attach) {
	var source amqp10.Source
	if _, err := source.Decode(a.Source); err == nil && !a.Role { // the broker is the sender
		f.state.Lock()
		f.source = &attached{a.InitialDeliveryCount.Value, source.Filter.Get(selectorFilter) != nil && !f.echoes}
		f.count, f.limit = f.source.deliveryCount, f.source.deliveryCount
		f.state.Unlock()
	}
	a.Name = a.Name[:min(len(a.Name), textMax)]
	a.Unsettled, a.OfferedCapabilities, a.DesiredCapabilities, a.Properties = nil, nil, nil, nil
	if a.Source != nil {
		a.Source = amqp10.Encode(new(amqp10.Source))
	}
	if a.Target != nil {
		a.Target = amqp10.Encode(new(amqp10.Target))
	}
}

// reduceOutcome is reduce for the state of a delivery. Every state but accepted and rejected becomes released.
func reduceOutcome(state amqp10.Raw) amqp10.Raw {
	var rejected amqp10.Rejected
	if state.Type() == amqp10.TypeAccepted {
		return amqp10.Encode(new(amqp10.Accepted))
	}
	if _, err := rejected.Decode(state); err != nil {
		return amqp10.Encode(new(amqp10.Released))
	}
	rejected.Error, _ = reduceError(rejected.Error)
	return amqp10.Encode(&rejected)
}

// reduceError returns an error of the broker without its info, in both forms. An invalid error counts as none.
func reduceError(encoded amqp10.Raw) (amqp10.Raw, error) {
	var e amqp10.Error
	if _, err := e.Decode(encoded); err != nil {
		return nil, errClosed
	}
	e = amqp10.Error{
		Condition:   e.Condition[:min(len(e.Condition), textMax)],
		Description: e.Description[:min(len(e.Description), textMax)],
	}
	return amqp10.Encode(&e), &amqp1.Error{Condition: amqp1.ErrCond(e.Condition), Description: e.Description}
}

// ended reports the error with which the broker ends something, and returns the error for the library.
func (f *frameFilter) ended(encoded amqp10.Raw) amqp10.Raw {
	encoded, err := reduceError(encoded)
	f.fail(err)
	return encoded
}

// Write implements net.Conn. The library writes one frame with each call.
func (f *frameFilter) Write(frame []byte) (int, error) {
	f.allow(answersPerFrame)
	f.mu.Lock()
	defer f.mu.Unlock()
	out, body := frame, amqp10.Raw(frame[amqp10.FrameOverhead:])
	switch body.Type() {
	case amqp10.TypeTransfer:
		var t amqp10.Transfer
		if part, err := t.Decode(body); err == nil && t.DeliveryID.Set { // the first part
			head := len(dataHead) + 4
			if string(part[:len(dataHead)]) != dataHead { // the short form has a length of one byte
				head = len(dataHead) + 1
			}
			t.Settled = f.settles // the library marks only the last part, which RabbitMQ refuses
			f.unwrapped = append(t.Append(append(f.unwrapped[:0], frame[:amqp10.FrameOverhead]...)), part[head:]...)
			out = f.unwrapped
			amqp10.SetFrameSize(out, len(out))
		}
	case amqp10.TypeBegin:
		var b amqp10.Begin
		b.Decode(body) // the library's frames are valid
		f.flow = amqp10.Flow{
			NextOutgoingID: b.NextOutgoingID, IncomingWindow: b.IncomingWindow, OutgoingWindow: b.OutgoingWindow,
		}
	case amqp10.TypeAttach:
		var a amqp10.Attach
		a.Decode(body)
		f.flow.Handle, f.flow.LinkCredit = amqp10.Some(a.Handle), amqp10.Some[uint32](0)
		f.flow.DeliveryCount.Set, f.settles = false, a.SndSettleMode == uint8(amqp1.SenderSettleModeSettled)
	case amqp10.TypeFlow:
		old := f.flow
		f.flow.Decode(body)
		if !f.flow.Handle.Set {
			f.flow.Handle, f.flow.DeliveryCount, f.flow.LinkCredit = old.Handle, old.DeliveryCount, old.LinkCredit
			break
		}
		f.state.Lock()
		f.limit = f.flow.DeliveryCount.Value + f.flow.LinkCredit.Value
		f.state.Unlock()
	}
	if _, err := f.bufferedConn.Write(out); err != nil {
		return 0, err
	}
	return len(frame), nil
}

// askAvailable asks the broker for the length of the receiver's source. It repeats the latest flow with echo. That
// changes no credit and no window, because both count from the numbers in the flow. Spec: 2.5.6 and 2.6.7.
func (f *frameFilter) askAvailable() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	flow := f.flow
	f.state.Lock()
	flow.NextIncomingID = amqp10.Some(flow.NextIncomingID.Or(f.begun))
	flow.DeliveryCount = amqp10.Some(flow.DeliveryCount.Or(f.source.deliveryCount))
	f.state.Unlock()
	flow.Echo = true
	f.allow(answersPerFrame)
	f.forgetAvailable()
	_, err := f.bufferedConn.Write(amqp10.AppendFrame(nil, amqp10.FrameAMQP, 0, &flow))
	return err
}

func (f *frameFilter) forgetAvailable() {
	select {
	case <-f.available:
	default:
	}
}

// SetWriteDeadline implements net.Conn, and does nothing: a broker may stop reading for as long as it has an alarm.
func (f *frameFilter) SetWriteDeadline(time.Time) error { return nil }
