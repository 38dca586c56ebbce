package protocol

// A smallMap is a map whose first entry needs no allocation. Most connections have one channel, one consumer and one
// queue, and a Go map takes 200 bytes for its first entry. The zero smallMap is empty. The zero V stands for no entry.
type smallMap[K, V comparable] struct {
	key    K
	value  V
	others map[K]V // without key, unless value is zero
}

func (m *smallMap[K, V]) hasFirst() bool {
	var none V
	return m.value != none
}

func (m *smallMap[K, V]) len() int {
	if m.hasFirst() {
		return 1 + len(m.others)
	}
	return len(m.others)
}

// get returns the value of key; the zero V if there is none.
func (m *smallMap[K, V]) get(key K) V {
	if m.key == key && m.hasFirst() {
		return m.value
	}
	return m.others[key]
}

// set adds or replaces an entry. value must not be zero.
func (m *smallMap[K, V]) set(key K, value V) {
	switch {
	case m.key == key || !m.hasFirst():
		delete(m.others, key)
		m.key, m.value = key, value
	case m.others == nil:
		m.others = map[K]V{key: value}
	default:
		m.others[key] = value
	}
}

func (m *smallMap[K, V]) delete(key K) {
	if m.key == key {
		*m = smallMap[K, V]{others: m.others}
	}
	delete(m.others, key)
}

// all iterates over the entries, in no particular order. The caller may delete entries meanwhile.
func (m *smallMap[K, V]) all(yield func(K, V) bool) {
	if m.hasFirst() && !yield(m.key, m.value) {
		return
	}
	for key, value := range m.others {
		if !yield(key, value) {
			return
		}
	}
}

func (m *smallMap[K, V]) keys() []K {
	list := make([]K, 0, m.len())
	for key := range m.all {
		list = append(list, key)
	}
	return list
}
