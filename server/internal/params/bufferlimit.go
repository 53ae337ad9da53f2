package params

import (
	"fmt"
	"slices"
	"strings"

	"redoubt/server/internal/socket/connection"
)

const pushLimitDefault = "pubsub 33554432 8388608 60"

const (
	errLimitWords  = RedisError("Wrong number of arguments in buffer limit configuration.")
	errNormalLimit = RedisError(
		"The limit of normal clients is 256 MB: their commands wait while more replies are queued.")
	errLimitClass = RedisError("Invalid client class specified in buffer limit configuration.")
	errLimitValue = RedisError("Error in hard, soft or soft_seconds setting in buffer limit configuration.")
)

// BufferLimits returns the parameter client-output-buffer-limit, and sets the limits to their defaults. The class
// normal accepts only values that would have no effect.
func BufferLimits(replica, pubsub *connection.PushLimit) []Parameter {
	var current string
	apply := func(value string) {
		current = value
		setPushLimit(replica, limitOf(strings.Fields(value), "slave"))
		setPushLimit(pubsub, limitOf(strings.Fields(value), "pubsub"))
	}
	apply(fmt.Sprintf("normal %d 0 0 slave 0 0 0 %s", connection.QueuedMax, pushLimitDefault))
	return []Parameter{{
		Name:  "client-output-buffer-limit",
		Value: current,
		Check: func(value string) (string, error) { return checkBufferLimits(value, current) },
		Apply: apply,
	}}
}

// limitOf extracts a class's three numbers from the words of a validated value.
func limitOf(words []string, class string) []string { return words[slices.Index(words, class)+1:][:3] }

// checkBufferLimits validates a value, and merges it into the current one in the form that CONFIG GET shows.
func checkBufferLimits(value, current string) (string, error) {
	words := strings.Fields(value)
	if len(words) == 0 || len(words)%4 != 0 {
		return "", errLimitWords
	}
	merged := strings.Fields(current)
	size := Bytes(0, 1<<62)
	for ; len(words) > 0; words = words[4:] {
		class := strings.ToLower(words[0])
		if class == "replica" {
			class = "slave"
		}
		if class != "normal" && class != "slave" && class != "pubsub" {
			return "", errLimitClass
		}
		hard, hardErr := size(words[1])
		soft, softErr := size(words[2])
		seconds, secondsErr := Int(0, 1<<31-1)(words[3])
		if hardErr != nil || softErr != nil || secondsErr != nil {
			return "", errLimitValue
		}
		if class != "normal" {
			copy(limitOf(merged, class), []string{hard, soft, seconds})
		} else if !(isIneffective(hard) && isIneffective(soft)) {
			return "", errNormalLimit
		}
	}
	return strings.Join(merged, " "), nil
}

// isIneffective reports whether a limit can never be reached, because the server queues less for a client anyway.
func isIneffective(limit string) bool { return limit == "0" || MustInt(limit) >= connection.QueuedMax }

func setPushLimit(l *connection.PushLimit, words []string) {
	l.Hard.Store(MustInt(words[0]))
	l.Soft.Store(MustInt(words[1]))
	l.Seconds.Store(MustInt(words[2]))
}
