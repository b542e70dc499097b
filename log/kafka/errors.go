package kafka

import (
	"context"
	"errors"
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/share"
)

// errorCode returns the Kafka error code of err, or 0 for nil. This file is the only place that maps error kinds to codes.
func errorCode(err error) int16 {
	if err == nil {
		return 0
	}
	return kafkaError(err).Code
}

func kafkaError(err error) *kerr.Error {
	var known *kerr.Error
	var refused *log.RecordError
	switch {
	case errors.As(err, &known):
		return known
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return kerr.RequestTimedOut // the server is stopping, but the answer may still be sent
	case errors.Is(err, log.ErrNotLeader), errors.Is(err, log.ErrUndecided):
		return kerr.NotLeaderForPartition // as in Kafka, this leaves the outcome open
	case errors.Is(err, log.ErrInvalidTimestamp):
		return kerr.InvalidTimestamp
	case errors.As(err, &refused), errors.Is(err, log.ErrInvalidRecord), errors.Is(err, log.ErrExpectation):
		return kerr.InvalidRecord
	case errors.Is(err, log.ErrCorruptBatch):
		return kerr.CorruptMessage
	case errors.Is(err, log.ErrOffsetOutOfRange):
		return kerr.OffsetOutOfRange
	case errors.Is(err, log.ErrInvalidTopic):
		return kerr.InvalidTopicException
	case errors.Is(err, log.ErrInvalidConfig):
		return kerr.InvalidConfig
	case errors.Is(err, log.ErrOutOfOrderSequence):
		return kerr.OutOfOrderSequenceNumber
	case errors.Is(err, log.ErrDuplicateSequence):
		return kerr.DuplicateSequenceNumber
	case errors.Is(err, log.ErrProducerFenced):
		return kerr.InvalidProducerEpoch
	case errors.Is(err, log.ErrProducerMapping):
		return kerr.InvalidProducerIDMapping
	case errors.Is(err, log.ErrTxnState):
		return kerr.InvalidTxnState
	case errors.Is(err, log.ErrTxnTimeout):
		return kerr.InvalidTransactionTimeout
	case errors.Is(err, share.ErrNotHeld):
		return kerr.InvalidRecordState
	}
	switch errs.KindOf(err) {
	case errs.Invalid:
		return kerr.InvalidRequest
	case errs.NotFound:
		return kerr.UnknownTopicOrPartition
	case errs.Exists:
		return kerr.TopicAlreadyExists
	case errs.Conflict, errs.Canceled, errs.Unknown:
		return kerr.RequestTimedOut // retriable, and says that the outcome is open
	case errs.Constraint:
		return kerr.InvalidRecord
	case errs.Limit:
		return kerr.MessageTooLarge
	case errs.Unsupported:
		return kerr.UnsupportedVersion
	case errs.Denied:
		return kerr.TopicAuthorizationFailed
	case errs.Unavailable, errs.Corrupt:
		return kerr.KafkaStorageError
	}
	return kerr.UnknownServerError
}

// message returns the text of err for a nullable ErrorMessage field, or nil if err is nil.
func message(err error) *string {
	if err == nil {
		return nil
	}
	return messageOf(err.Error())
}

// messageOf cuts a text to what a string of every version can hold. An error may quote a long name or value of the request.
func messageOf(text string) *string {
	if len(text) > math.MaxInt16 {
		text = strings.ToValidUTF8(text[:math.MaxInt16], "")
	}
	return &text
}

// codedError is an error with an explicit Kafka error code, and a message for the user.
type codedError struct {
	code *kerr.Error
	text string
}

func (f *codedError) Error() string { return f.text }
func (f *codedError) Unwrap() error { return f.code }
