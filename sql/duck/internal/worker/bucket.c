#include "engine.h"

// The first instant of PostgreSQL's timestamps, in microseconds since 1970.
#define FIRST_TIMESTAMP (-210866803200000000LL)

// mdb_bucket_run is expr.Buckets.Floor for even buckets. The arguments are a timestamp, a positive constant width, and a constant
// origin in [0, width). Neighbouring rows mostly share a bucket, so the last one is tried before a division.
void mdb_bucket_run(duckdb_function_info info, duckdb_data_chunk in, duckdb_vector out) {
	idx_t n = duckdb_data_chunk_get_size(in);
	if (n == 0) return;
	duckdb_vector times = duckdb_data_chunk_get_vector(in, 0);
	const int64_t *t = duckdb_vector_get_data(times);
	uint64_t *valid = duckdb_vector_get_validity(times);
	int64_t width = *(int64_t *)duckdb_vector_get_data(duckdb_data_chunk_get_vector(in, 1));
	int64_t origin = *(int64_t *)duckdb_vector_get_data(duckdb_data_chunk_get_vector(in, 2));
	int64_t *result = duckdb_vector_get_data(out), start = origin;
	if (valid) duckdb_vector_ensure_validity_writable(out);
	for (idx_t i = 0; i < n; i++) {
		if (valid && !duckdb_validity_row_is_valid(valid, i)) {
			duckdb_validity_set_row_invalid(duckdb_vector_get_validity(out), i);
			continue;
		}
		if (t[i] == INT64_MAX || t[i] <= -INT64_MAX) { // an infinity
			result[i] = t[i];
			continue;
		}
		if ((uint64_t)t[i] - (uint64_t)start >= (uint64_t)width) {
			int64_t rest = (t[i] - origin) % width;
			start = t[i] - (rest < 0 ? rest + width : rest);
			if (start < FIRST_TIMESTAMP) {
				duckdb_scalar_function_set_error(info, "mdb:22008:timestamp out of range");
				return;
			}
		}
		result[i] = start;
	}
}
