package archive

import (
	"encoding/binary"
	"testing"
	"unicode/utf16"

	"filippo.io/age"
)

func TestEditedKeyFiles(t *testing.T) {
	//lint:ignore SA1019 users have such keys
	key := must(age.GenerateX25519Identity()).String()
	marked := "\ufeff# Schlüssel\r\n" + key + "\r\n"
	wide := func(order binary.ByteOrder) string {
		return string(must(binary.Append(nil, order, utf16.Encode([]rune(marked)))))
	}
	for i, text := range []string{marked, " " + key + " \t\n \n", wide(binary.LittleEndian), wide(binary.BigEndian)} {
		ids, err := ParseIdentities([]string{text})
		if err != nil || ids.keys[0].(*age.X25519Identity).String() != key {
			t.Errorf("file %d: %v", i, err)
		}
	}
}
