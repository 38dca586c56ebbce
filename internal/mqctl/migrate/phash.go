package migrate

// An erlangHash is the state of erlang:phash2 with the range 2³², which Erlang keeps the same in all its versions. The
// hash of a term begins with 0, and takes in the term's parts from left to right. A list has only its elements and its
// end, unless elements are bytes.
type erlangHash uint32

// goldenRatio is the constant of Bob Jenkins's hash lookup2. Each type of term uses another multiple of it.
const goldenRatio = 0x9e3779b9

// word takes in a number with the multiple of a type.
func (h erlangHash) word(n, multiple uint32) erlangHash {
	_, _, c := mix(multiple*goldenRatio+n, multiple*goldenRatio, uint32(h))
	return erlangHash(c)
}

// integer takes in an integer below 2²⁷.
func (h erlangHash) integer(n uint32) erlangHash { return h.word(n, 1) }

func (h erlangHash) endOfList() erlangHash { return h.word(2, 2) }

// tuple takes in the size of a tuple, whose elements follow.
func (h erlangHash) tuple(size uint32) erlangHash { return h.word(size, 9) }

// atom takes in an atom of ASCII characters, which must not be the first part of the term.
func (h erlangHash) atom(name string) erlangHash {
	var sum uint32 // the PJW hash
	for i := range len(name) {
		sum = sum<<4 + uint32(name[i])
		high := sum & 0xf0000000
		sum ^= high>>24 | high
	}
	return h.word(sum, 3)
}

// binary takes in a binary, with lookup2.
func (h erlangHash) binary(s string) erlangHash {
	const block, start = 12, 13 * goldenRatio % (1 << 32)
	a, b, c := uint32(goldenRatio), uint32(goldenRatio), uint32(h)+start
	if s == "" {
		return erlangHash(c)
	}
	for rest := s; ; rest = rest[block:] {
		var words [3]uint32
		for i := range min(len(rest), block) {
			words[i/4] |= uint32(rest[i]) << (i % 4 * 8)
		}
		if len(rest) < block {
			_, _, c = mix(a+words[0], b+words[1], c+words[2]<<8+uint32(len(s)))
			return erlangHash(c)
		}
		a, b, c = mix(a+words[0], b+words[1], c+words[2])
	}
}

// mix is the mixing step of lookup2.
func mix(a, b, c uint32) (_, _, _ uint32) {
	for _, shift := range [...][3]uint8{{13, 8, 13}, {12, 16, 5}, {3, 10, 15}} {
		a = (a - b - c) ^ c>>shift[0]
		b = (b - c - a) ^ a<<shift[1]
		c = (c - a - b) ^ b>>shift[2]
	}
	return a, b, c
}
