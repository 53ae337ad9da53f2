// Package redisreply parses and classifies the replies that a redigo client receives from Redis, Valkey or Redoubt. It
// is shared by the operator tools and the packages under internal/interop.
package redisreply

import (
	"fmt"
	"strings"

	"github.com/gomodule/redigo/redis"
)

// Fields is a reply that consists of names and their values.
type Fields map[string]any

// ToFields converts a reply to Fields. Like the helpers of redigo, it returns err if that is not nil.
func ToFields(reply any, err error) (Fields, error) {
	values, err := redis.Values(reply, err)
	if err != nil {
		return nil, err
	}
	if len(values)%2 != 0 {
		return nil, fmt.Errorf("unexpected answer of %d values", len(values))
	}
	f := make(Fields)
	for i := 0; i < len(values); i += 2 {
		name, err := redis.String(values[i], nil)
		if err != nil {
			return nil, fmt.Errorf("unexpected answer: %w", err)
		}
		f[name] = values[i+1]
	}
	return f, nil
}

// ToFieldsList converts an array of replies to Fields. It returns err if that is not nil.
func ToFieldsList(reply any, err error) ([]Fields, error) {
	values, err := redis.Values(reply, err)
	list := make([]Fields, len(values))
	for i, value := range values {
		if list[i], err = ToFields(value, nil); err != nil {
			return nil, err
		}
	}
	return list, err
}

// ToInfo converts the reply to INFO to Fields. It returns err, and no fields, if err is not nil.
func ToInfo(reply any, err error) (Fields, error) {
	text, err := redis.String(reply, err)
	f := make(Fields)
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		f[name] = []byte(value)
	}
	return f, err
}

// Text returns the value of a field, or "" if the field is missing or not a string.
func (f Fields) Text(name string) string {
	s, _ := redis.String(f[name], nil)
	return s
}

// Number returns the value of a field, or 0 if the field is missing or not an integer.
func (f Fields) Number(name string) int64 {
	n, _ := redis.Int64(f[name], nil)
	return n
}

// Unpack stores the first elements of an array in the variables that into points to.
func Unpack(reply any, into ...any) error {
	values, err := redis.Values(reply, nil)
	if err == nil {
		_, err = redis.Scan(values, into...)
	}
	return err
}
