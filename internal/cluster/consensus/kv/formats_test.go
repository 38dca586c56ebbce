package kv

import (
	"testing"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "consensus-kv")
	g.Text("witness", witnessName, witnessMagic, witnessBytes)
	g.Text("schemas", obsoleteSchema, schema)
	g.Bytes("key of a part", partKey([]byte("key"), 1))
	check := func(name string, r record) {
		g.Bytes(name+", key", r.key)
		g.Bytes(name, r.value)
		_, ok := unseal(r.key, r.value)
		g.NoError(formats.OK(ok))
	}
	check("schema", schemaRecord())
	check("progress", record{progressKey, progress{1, 2, 3}.encode()})
	list, err := (&Store{disk: machine.OS.Disk}).records([]Change{{Key: []byte("key"), Value: []byte("value")}})
	g.NoError(err)
	check("value", list[0])
	list, err = (&Store{disk: machine.OS.Disk}).records([]Change{{Key: []byte("key"),
		Value: make([]byte, partBytes+1)}})
	g.NoError(err)
	check("last part of a long value", list[0])
	g.Bytes("start of a long value", list[1].value[:8])
}
