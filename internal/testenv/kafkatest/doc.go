// Package kafkatest lends empty Apache Kafka brokers to tests, and acts on them as other programs would.
//
// A broker takes seconds to start, so a test binary keeps those that it has started, and empties one before it lends it again.
// Its TestMain calls StopAll. MIRACLEDB_TEST_KAFKA names running brokers, separated by commas, that are lent first:
// ALL THEIR TOPICS ARE DELETED. They need the settings in Settings.
//
// The package deliberately knows nothing of MiracleDB.
package kafkatest
