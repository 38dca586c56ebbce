package config

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/definitions/term"
)

// The functions below return a Setting's Set for one kind of value. Their arguments are the limits of the value, both
// inclusive, and a function that returns the field of the Config to store it in.

type setter = func(c *Config, part, value string) error

type integer interface {
	~int | ~int64 | ~uint16 | ~uint32
}

func Text(field func(*Config) *string) setter {
	return func(c *Config, _, value string) error {
		*field(c) = value
		return nil
	}
}

func ExchangeName(field func(*Config) *string) setter {
	return func(c *Config, _, value string) error {
		if value == "" || len(value) > math.MaxUint8 {
			return errors.New("the name of an exchange has from 1 to 255 bytes")
		}
		*field(c) = value
		return nil
	}
}

func Boolean(field func(*Config) *bool) setter {
	return func(c *Config, _, value string) error {
		switch value {
		case "true", "false":
			*field(c) = value == "true"
			return nil
		}
		return fmt.Errorf("%q is neither true nor false", value)
	}
}

func OneOf(store func(c *Config, value string), allowed ...string) setter {
	return func(c *Config, _, value string) error {
		if !slices.Contains(allowed, value) {
			return fmt.Errorf("%q is not one of %s", value, strings.Join(allowed, ", "))
		}
		store(c, value)
		return nil
	}
}

// none accepts only the word none, which empties a list.
func none(clear func(*Config)) setter {
	return OneOf(func(c *Config, _ string) { clear(c) }, "none")
}

// Number accepts a whole number.
func Number[N integer](least, most int64, field func(*Config) *N) setter {
	return func(c *Config, _, value string) error {
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			return fmt.Errorf("%q is not a whole number", value)
		}
		return store(n, least, most, field(c))
	}
}

// Limit is Number for a field in which 0 means no limit. It accepts infinity too.
func Limit[N integer](least, most int64, field func(*Config) *N) setter {
	return func(c *Config, part, value string) error {
		if value == "infinity" {
			*field(c) = 0
			return nil
		}
		return Number(least, most, field)(c, part, value)
	}
}

// connections accepts a limit for which 0 means none allowed.
func connections(field func(*Config) *int) setter {
	some := Number(0, math.MaxInt32, field)
	return func(c *Config, part, value string) error {
		if value == "infinity" {
			*field(c) = Unlimited
			return nil
		}
		return some(c, part, value)
	}
}

// store stores n, or the nearest number in range, since RabbitMQ starts with any number.
func store[N integer](n, least, most int64, to *N) error {
	fits := min(max(n, least), most)
	*to = N(fits)
	if fits != n {
		return clamped(fmt.Sprintf("%d is not between %d and %d; %d is used", n, least, most, fits))
	}
	return nil
}

// Bytes accepts a whole number of bytes with an optional unit.
func Bytes[N integer](least, most int64, field func(*Config) *N) setter {
	return func(c *Config, _, value string) error {
		n, err := term.ParseBytes(value)
		if negative, e := strconv.ParseInt(value, 10, 64); e == nil {
			n, err = negative, nil
		}
		if err != nil {
			return err
		}
		return store(n, least, most, field(c))
	}
}

// duration accepts a whole number in the given unit, or a value with its own unit: 500ms, 90s, 30m, 1h.
func duration(unit time.Duration, field func(*Config) *time.Duration) setter {
	return func(c *Config, _, value string) error {
		if n, err := strconv.ParseInt(value, 10, 64); err == nil {
			var fits int64
			err := store(n, 0, int64(1<<63-1)/int64(unit), &fits)
			*field(c) = time.Duration(fits) * unit
			return err
		}
		d, err := time.ParseDuration(value)
		if err != nil || d < 0 {
			return fmt.Errorf("%q is neither a whole number of %s nor a duration such as 90s", value, unitNames[unit])
		}
		*field(c) = d
		return nil
	}
}

var unitNames = map[time.Duration]string{
	time.Millisecond: "milliseconds", time.Second: "seconds", time.Minute: "minutes",
}

// Seconds16 accepts a duration that fits into connection.tune: whole seconds, at most 65535.
func Seconds16(field func(*Config) *time.Duration) setter {
	return func(c *Config, _, value string) error {
		var d time.Duration
		err := duration(time.Second, func(*Config) *time.Duration { return &d })(c, "", value)
		if err != nil && !errors.As(err, new(clamped)) {
			return err
		}
		if d%time.Second != 0 {
			return fmt.Errorf("%q is not a whole number of seconds", value)
		}
		var seconds int64
		if e := store(int64(d/time.Second), 0, 65535, &seconds); e != nil {
			err = e
		}
		*field(c) = time.Duration(seconds) * time.Second
		return err
	}
}

// orInfinity accepts infinity, stored as 0, in addition to the values that set accepts. RabbitMQ's word for it is
// undefined.
func orInfinity(set setter) setter { return Synonym("infinity", "0", Synonym("undefined", "0", set)) }

// Synonym lets word stand for value, which set accepts.
func Synonym(word, value string, set setter) setter {
	return func(c *Config, part, given string) error {
		if given == word {
			given = value
		}
		return set(c, part, given)
	}
}

func ratio(least, most float64, field func(*Config) *float64) setter {
	return func(c *Config, _, value string) error {
		f, err := strconv.ParseFloat(value, 64)
		if err != nil || f != f {
			return fmt.Errorf("%q is not a number between %g and %g", value, least, most)
		}
		*field(c) = min(max(f, least), most)
		if *field(c) != f {
			return clamped(fmt.Sprintf("%s is not between %g and %g; %g is used", value, least, most, *field(c)))
		}
		return nil
	}
}

// names maintains a sorted set of words. The last word of the key belongs to the set if the value is true.
func names(field func(*Config) *[]string) setter {
	return func(c *Config, part, value string) error {
		var in bool
		if err := Boolean(func(*Config) *bool { return &in })(c, part, value); err != nil {
			return ignoredValue{err} // RabbitMQ treats it as false
		}
		set := field(c)
		at, found := slices.BinarySearch(*set, part)
		switch {
		case in && !found:
			*set = slices.Insert(*set, at, part)
		case !in && found:
			*set = slices.Delete(*set, at, at+1)
		}
		return nil
	}
}

// listener accepts port, host:port or ipv6:port. A later line with the same name replaces the earlier one.
func listener(field func(*Config) *[]Listener) setter {
	return func(c *Config, part, value string) error {
		host, port := "", value
		if at := strings.LastIndexByte(value, ':'); at >= 0 {
			host, port = strings.Trim(value[:at], "[]"), value[at+1:]
		}
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || strings.ContainsAny(host, "[] /") {
			return fmt.Errorf("%q is not a port, host:port or [ipv6]:port", value)
		} else {
			port = strconv.FormatUint(n, 10)
		}
		l := Listener{Name: part, Addr: net.JoinHostPort(host, port)}
		list := field(c)
		if at := slices.IndexFunc(*list, func(o Listener) bool { return o.Name == part }); at >= 0 {
			(*list)[at] = l
		} else {
			*list = append(*list, l)
		}
		return nil
	}
}

// Port accepts the port of an HTTP service, or none.
func Port(field func(*Config) *string) setter {
	return func(c *Config, _, value string) error {
		if value == "none" {
			*field(c) = ""
			return nil
		}
		n, err := strconv.ParseUint(value, 10, 16)
		if err != nil {
			return fmt.Errorf("%q is neither a port nor none", value)
		}
		*field(c) = strconv.FormatUint(n, 10)
		return nil
	}
}

// ip accepts an address without a port.
func ip(field func(*Config) *string) setter {
	return func(c *Config, _, value string) error {
		a, err := netip.ParseAddr(strings.Trim(value, "[]"))
		if err != nil {
			return fmt.Errorf("%q is not an IP address", value)
		}
		*field(c) = a.String()
		return nil
	}
}

// network collects networks and single addresses.
func network(field func(*Config) *[]string) setter {
	return func(c *Config, _, value string) error {
		p, err := netip.ParsePrefix(value)
		if a, e := netip.ParseAddr(value); e == nil {
			p, err = a.Prefix(a.BitLen())
		}
		if err != nil {
			return fmt.Errorf("%q is neither a network such as 10.0.0.0/8 nor an address", value)
		}
		*field(c) = append(*field(c), p.Masked().String())
		return nil
	}
}

// milliseconds is like duration, for fields that are numbers.
func milliseconds(field func(*Config) *int64) setter {
	return func(c *Config, _, value string) error {
		var d time.Duration
		err := duration(time.Millisecond, func(*Config) *time.Duration { return &d })(c, "", value)
		*field(c) = d.Milliseconds()
		return err
	}
}

// noEffect is returned by the Set of a setting that has no effect. The loader logs a warning.
type noEffect struct{ why string }

func (e noEffect) Error() string { return "has no effect in Warren: " + e.why }

// ignoredValue is returned for a value that has no meaning here but with which RabbitMQ starts. The setting keeps its
// previous value.
type ignoredValue struct{ error }

// clamped is returned if a value was out of range, and the nearest valid value was stored instead.
type clamped string

func (n clamped) Error() string { return string(n) }

// ifKnown turns the errors of set into ignoredValue, so that they only cause warnings.
func ifKnown(set setter) setter {
	return func(c *Config, part, value string) error {
		if err := set(c, part, value); err != nil {
			return ignoredValue{err}
		}
		return nil
	}
}
