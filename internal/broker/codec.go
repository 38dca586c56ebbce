package broker

import (
	"errors"
	"fmt"

	"github.com/warrenmq/warren/internal/broker/fields"
)

// A codec encodes or decodes a change. It adds the broker's types to a fields.Codec.
//
// All nodes apply the decoded form, the proposing node too, so an empty list is nil everywhere.
type codec struct {
	fields.Codec

	vhosts func(name string) *VHost // for reading
	lost   error                    // the change refers to a vhost that does not exist
}

func decoder(b []byte) *codec { return &codec{Codec: fields.Decoder(b)} }

var errDamaged = fmt.Errorf("malformed change, or one of a newer version: %w", errors.ErrUnsupported)

// vhost codes a reference to a vhost.
func (c *codec) vhost(v **VHost) {
	name := ""
	if !c.Reading {
		name = (*v).Name
	}
	c.String(&name)
	if c.Reading && !c.Bad {
		*v = c.vhosts(name)
		if *v == nil {
			c.lost = errVHostDeleted(name)
		}
	}
}
