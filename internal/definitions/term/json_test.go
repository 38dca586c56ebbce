package term

import (
	"math"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// Any client can declare such arguments, and must not break the export of definitions with them.
func TestObjectIsAlwaysJSON(t *testing.T) {
	args := amqp.Table{
		{Name: "a", Value: math.NaN()},
		{Name: "b", Value: amqp.Array{float32(math.Inf(-1)), 0.5}},
		{Name: "c", Value: amqp.Table{{Name: "d", Value: "first"}, {Name: "d", Value: "last"}}},
	}
	const want = `{"a":"NaN","b":["-Inf",0.5],"c":{"d":"first"}}`
	if got := JSON(Object(args)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
