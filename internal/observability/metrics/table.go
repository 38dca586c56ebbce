package metrics

import (
	"math"

	"github.com/warrenmq/warren/queue"
)

// A table collects the values of several families for the objects of one kind. The text is ordered by family, but each
// object is read only once.
type table interface {
	add(r *row) // r is borrowed
	write(p *Page, prefix string)
}

// newTable returns a table with a series for each object, or with one total for each family.
func newTable(of object, families []*family, perObject bool) table {
	if perObject {
		return &matrix{of: of, families: families}
	}
	return &sums{families: families, values: make([]float64, len(families))}
}

// sums is the table of totals. Its memory does not depend on the number of objects.
type sums struct {
	families []*family
	values   []float64
}

func (s *sums) add(r *row) {
	for i, f := range s.families {
		if !f.scope.covers(r.kind) {
			continue
		}
		switch v := f.value(r); {
		case v == 0 || !f.shows(r): // most values are 0, and shows may have to resolve the queue's policies
		case f.highest:
			s.values[i] = max(s.values[i], v)
		default:
			s.values[i] += v
		}
	}
}

func (s *sums) write(p *Page, prefix string) {
	for i, f := range s.families {
		p.single(f.fullName(prefix), f.kind, f.help, s.values[i])
	}
}

// A matrix is the table with a series for each object.
type matrix struct {
	of       object
	families []*family
	labels   []byte       // labels of all objects, concatenated
	ends     []int        // end of each object's labels
	values   []float64    // NaN: the object has no value
	types    []queue.Type // only of queues
}

func (m *matrix) add(r *row) {
	for i := 0; i < len(r.labels); i += 2 {
		if i > 0 {
			m.labels = append(m.labels, ',')
		}
		m.labels = appendLabel(m.labels, r.labels[i], r.labels[i+1])
	}
	m.ends = append(m.ends, len(m.labels))
	for _, f := range m.families {
		v := math.NaN()
		if f.scope.covers(r.kind) && f.shows(r) {
			v = f.value(r)
		}
		m.values = append(m.values, v)
	}
	if m.of == queues {
		m.types = append(m.types, r.kind)
	}
}

func (m *matrix) write(p *Page, prefix string) {
	labels := string(m.labels)
	for i, f := range m.families {
		p.Family(f.fullName(prefix), f.kind, f.help)
		from := 0
		for k, to := range m.ends {
			if v := m.values[k*len(m.families)+i]; !math.IsNaN(v) {
				p.sample(labels[from:to], v)
			}
			from = to
		}
	}
	if m.of != queues {
		return
	}
	p.Family(prefix+"queue_info", Gauge, "Each queue with its type.")
	from := 0
	for k, to := range m.ends {
		p.b = append(p.b, p.name...)
		p.b = append(p.b, '{')
		p.b = append(p.b, labels[from:to]...)
		p.b = append(p.b, `,queue_type="`...)
		p.b = append(p.b, m.types[k].Module()...)
		p.b = append(p.b, `",membership="leader"`...)
		p.b = append(p.b, '}')
		p.value(1)
		from = to
	}
}
