package packet

// The flags of a CONNECT. Spec: 3.1.2.3.
const (
	flagReserved   = 0x01
	FlagCleanStart = 0x02
	FlagWill       = 0x04
	WillQoSShift   = 3
	FlagWillRetain = 0x20
	FlagPassword   = 0x40
	FlagUserName   = 0x80
)

// flagBridge marks the protocol level of a bridge, which wants neither its own messages nor changed retain flags. It is
// an extension of Mosquitto, see try_private in mosquitto.conf(5).
const flagBridge = 0x80

// A Connect is a CONNECT.
type Connect struct {
	Version    Version // 0 if the packet is too malformed to tell
	Bridge     bool
	CleanStart bool
	KeepAlive  uint16 // seconds; 0: none
	Properties Properties
	ClientID   []byte
	HasWill    bool
	Will       Publish
	UserName   []byte // nil if absent, like Password
	Password   []byte
}

// Parse parses a CONNECT. The error is an *Error.
func (c *Connect) Parse(p Packet) error {
	r := packetReader{rest: p.Body}
	name, level := string(r.binary()), r.uint8()
	version := Version(level &^ flagBridge)
	switch {
	case r.err != nil:
		return r.err
	case name != "MQTT" && name != "MQIsdp":
		return Errorf(MalformedPacket, "the protocol's name is not MQTT")
	case version < V31 || version > V5 || (version == V31) != (name == "MQIsdp"):
		c.Version = V311 // the form of CONNACK that most versions understand
		return Errorf(UnsupportedVersion, "the protocol level %d of %s is unknown", level, name)
	}
	c.Version, c.Bridge = version, level&flagBridge != 0
	flags := r.uint8()
	c.CleanStart, c.HasWill = flags&FlagCleanStart != 0, flags&FlagWill != 0
	c.Will.QoS, c.Will.Retain = flags>>WillQoSShift&3, flags&FlagWillRetain != 0
	if flags&flagReserved != 0 || c.Will.QoS > 2 || !c.HasWill && (c.Will.QoS > 0 || c.Will.Retain) ||
		version < V5 && flags&(FlagUserName|FlagPassword) == FlagPassword {
		r.fail(MalformedPacket, "a CONNECT has the flags %#x", flags)
	}
	c.KeepAlive = r.uint16()
	c.Properties = r.properties(version, ofConnect)
	c.ClientID = r.text()
	if c.HasWill {
		c.Will.Properties = r.properties(version, ofWill)
		c.Will.Topic, c.Will.Payload = r.binary(), r.binary()
		if !IsTopic(c.Will.Topic) {
			r.failTopic(c.Will.Topic)
		}
	}
	if flags&FlagUserName != 0 {
		c.UserName = r.text()
	}
	if flags&FlagPassword != 0 {
		c.Password = r.binary()
	}
	return r.result()
}

// returnCodes are the codes of a CONNACK before MQTT 5. MQTT 3.1.1: 3.2.2.3.
var returnCodes = map[Code]byte{
	Success: 0, UnsupportedVersion: 1, ClientIDNotValid: 2, UnspecifiedError: 3, ImplementationSpecific: 3,
	ServerUnavailable: 3, QuotaExceeded: 3, BadUserNameOrPassword: 4, NotAuthorized: 5,
}

// AppendConnack appends a CONNACK. It appends nothing if the version has no such code: the socket is just closed then.
func AppendConnack(b []byte, v Version, sessionPresent bool, code Code, properties []byte) []byte {
	head := []byte{0, byte(code)}
	if sessionPresent && v != V31 {
		head[0] = 1
	}
	if v < V5 {
		old, ok := returnCodes[code]
		if !ok {
			return b
		}
		head[1] = old
	}
	return Append(b, TypeConnack, AppendProperties(head, v, properties))
}

// ParseDisconnect parses a DISCONNECT. The error is an *Error.
func ParseDisconnect(p Packet, v Version) (Code, Properties, error) {
	r := packetReader{rest: p.Body}
	code, properties := r.reason(TypeDisconnect, v, ofDisconnect)
	return code, properties, r.result()
}

// AppendDisconnect appends a DISCONNECT of MQTT 5.
func AppendDisconnect(b []byte, code Code, properties []byte) []byte {
	return Append(b, TypeDisconnect, AppendProperties([]byte{byte(code)}, V5, properties))
}
