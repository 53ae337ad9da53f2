package main

import (
	"encoding/binary"
	"hash/fnv"
	"math"
	"strings"
)

const dimensions = 256

// embed returns the vector of a text in the form that an index expects: little-endian float32 values. It is a toy that
// counts hashed character trigrams, so it knows spelling and nothing of meaning. A real cache calls a model here.
func embed(text string) []byte {
	var counts [dimensions]float32
	letters := []rune("  " + strings.ToLower(text) + " ")
	for i := range len(letters) - 2 {
		hash := fnv.New32a()
		hash.Write([]byte(string(letters[i : i+3])))
		counts[hash.Sum32()%dimensions]++
	}
	var vector []byte
	for _, count := range counts {
		vector = binary.LittleEndian.AppendUint32(vector, math.Float32bits(count))
	}
	return vector
}
