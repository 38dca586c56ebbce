package chunk

import "hash/crc32"

// JoinCRC returns the CRC-32 (IEEE) of two byte strings in a row, from their own ones and the length of the second.
//
// A CRC is the remainder of a division of polynomials over GF(2), so appending n bytes multiplies the first by x^(8n).
func JoinCRC(first, second uint32, n int) uint32 {
	const x8 = 1 << (31 - 8) // the bits are reflected: the highest is the coefficient of x^0
	for power := uint32(x8); n > 0; n, power = n>>1, multiply(power, power) {
		if n&1 != 0 {
			first = multiply(first, power)
		}
	}
	return first ^ second
}

// multiply returns the product of two reflected polynomials, modulo that of the CRC.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b & -(a >> 31)
		b = b>>1 ^ crc32.IEEE&-(b&1)
	}
	return product
}
