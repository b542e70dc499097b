// The part of DuckDB's C API that this package calls. cgo cannot include a header of another module, so it is declared here;
// TestAPIMatchesDuckDB compiles these declarations against the header of the linked library.
#ifndef MIRACLEDB_API_H
#define MIRACLEDB_API_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifndef DUCKDB_C_API // the test has DuckDB's own types

typedef uint64_t idx_t;
typedef uint32_t sel_t;

struct ArrowArray;
struct ArrowSchema;

#define HANDLE(name) typedef struct _##name { void *internal; } *name
HANDLE(duckdb_arrow_converted_schema);
HANDLE(duckdb_bind_info);
HANDLE(duckdb_client_context);
HANDLE(duckdb_config);
HANDLE(duckdb_connection);
HANDLE(duckdb_data_chunk);
HANDLE(duckdb_database);
HANDLE(duckdb_error_data);
HANDLE(duckdb_expression);
HANDLE(duckdb_function_info);
HANDLE(duckdb_init_info);
HANDLE(duckdb_logical_type);
HANDLE(duckdb_pending_result);
HANDLE(duckdb_prepared_statement);
HANDLE(duckdb_scalar_function);
HANDLE(duckdb_selection_vector);
HANDLE(duckdb_table_function);
HANDLE(duckdb_value);
HANDLE(duckdb_vector);
#undef HANDLE

typedef enum { DuckDBSuccess = 0, DuckDBError = 1 } duckdb_state;
typedef enum {
	DUCKDB_STATEMENT_TYPE_SELECT = 1
} duckdb_statement_type;
typedef enum {
	DUCKDB_TYPE_BOOLEAN = 1, DUCKDB_TYPE_TINYINT = 2, DUCKDB_TYPE_SMALLINT = 3, DUCKDB_TYPE_INTEGER = 4, DUCKDB_TYPE_BIGINT = 5,
	DUCKDB_TYPE_UTINYINT = 6, DUCKDB_TYPE_USMALLINT = 7, DUCKDB_TYPE_UINTEGER = 8, DUCKDB_TYPE_UBIGINT = 9, DUCKDB_TYPE_FLOAT = 10,
	DUCKDB_TYPE_DOUBLE = 11, DUCKDB_TYPE_TIMESTAMP = 12, DUCKDB_TYPE_DATE = 13, DUCKDB_TYPE_TIME = 14, DUCKDB_TYPE_INTERVAL = 15,
	DUCKDB_TYPE_HUGEINT = 16, DUCKDB_TYPE_VARCHAR = 17, DUCKDB_TYPE_BLOB = 18, DUCKDB_TYPE_DECIMAL = 19, DUCKDB_TYPE_LIST = 24,
	DUCKDB_TYPE_STRUCT = 25, DUCKDB_TYPE_UUID = 27, DUCKDB_TYPE_TIME_TZ = 30, DUCKDB_TYPE_TIMESTAMP_TZ = 31, DUCKDB_TYPE_ANY = 34,
	DUCKDB_TYPE_SQLNULL = 36
} duckdb_type;
typedef enum {
	DUCKDB_ERROR_INVALID = 0, DUCKDB_ERROR_OUT_OF_RANGE = 1, DUCKDB_ERROR_CONVERSION = 2, DUCKDB_ERROR_NOT_IMPLEMENTED = 11,
	DUCKDB_ERROR_CATALOG = 13, DUCKDB_ERROR_PARSER = 14, DUCKDB_ERROR_BINDER = 24, DUCKDB_ERROR_IO = 28,
	DUCKDB_ERROR_INTERRUPT = 29, DUCKDB_ERROR_FATAL = 30, DUCKDB_ERROR_INTERNAL = 31, DUCKDB_ERROR_INVALID_INPUT = 32,
	DUCKDB_ERROR_OUT_OF_MEMORY = 33, DUCKDB_ERROR_PERMISSION = 34
} duckdb_error_type;

typedef struct { uint64_t opaque[6]; } duckdb_result;
typedef struct { uint64_t lower; int64_t upper; } duckdb_hugeint;
typedef struct { int32_t months, days; int64_t micros; } duckdb_interval;
typedef struct { uint64_t offset, length; } duckdb_list_entry;
typedef struct {
	union {
		struct { uint32_t length; char prefix[4]; char *ptr; } pointer;
		struct { uint32_t length; char inlined[12]; } inlined;
	} value;
} duckdb_string_t;

typedef void *(*duckdb_copy_callback_t)(void *);
typedef void (*duckdb_delete_callback_t)(void *);
typedef void (*duckdb_scalar_function_bind_t)(duckdb_bind_info);
typedef void (*duckdb_scalar_function_t)(duckdb_function_info, duckdb_data_chunk, duckdb_vector);
typedef void (*duckdb_table_function_bind_t)(duckdb_bind_info);
typedef void (*duckdb_table_function_init_t)(duckdb_init_info);
typedef void (*duckdb_table_function_t)(duckdb_function_info, duckdb_data_chunk);

#endif

_Static_assert(sizeof(idx_t) == 8 && sizeof(sel_t) == 4 && sizeof(duckdb_type) == 4 && sizeof(duckdb_result) == 48, "sizes");
_Static_assert(sizeof(duckdb_hugeint) == 16 && offsetof(duckdb_hugeint, upper) == 8, "duckdb_hugeint");
_Static_assert(sizeof(duckdb_interval) == 16 && offsetof(duckdb_interval, days) == 4 && offsetof(duckdb_interval, micros) == 8, "duckdb_interval");
_Static_assert(sizeof(duckdb_list_entry) == 16 && offsetof(duckdb_list_entry, length) == 8, "duckdb_list_entry");
_Static_assert(sizeof(duckdb_string_t) == 16 && offsetof(duckdb_string_t, value.pointer.ptr) == 8 &&
	offsetof(duckdb_string_t, value.inlined.inlined) == 4, "duckdb_string_t");

void duckdb_bind_add_result_column(duckdb_bind_info, const char *, duckdb_logical_type);
duckdb_value duckdb_bind_get_parameter(duckdb_bind_info, idx_t);
void duckdb_bind_set_bind_data(duckdb_bind_info, void *, duckdb_delete_callback_t);
void duckdb_bind_set_cardinality(duckdb_bind_info, idx_t, bool);
void duckdb_bind_set_error(duckdb_bind_info, const char *);
idx_t duckdb_column_count(duckdb_result *);
duckdb_logical_type duckdb_column_logical_type(duckdb_result *, idx_t);
duckdb_state duckdb_connect(duckdb_database, duckdb_connection *);
duckdb_state duckdb_create_config(duckdb_config *);
duckdb_logical_type duckdb_create_decimal_type(uint8_t, uint8_t);
duckdb_logical_type duckdb_create_logical_type(duckdb_type);
duckdb_scalar_function duckdb_create_scalar_function(void);
duckdb_selection_vector duckdb_create_selection_vector(idx_t);
duckdb_table_function duckdb_create_table_function(void);
duckdb_error_data duckdb_data_chunk_from_arrow(duckdb_connection, struct ArrowArray *, duckdb_arrow_converted_schema, duckdb_data_chunk *);
idx_t duckdb_data_chunk_get_column_count(duckdb_data_chunk);
idx_t duckdb_data_chunk_get_size(duckdb_data_chunk);
duckdb_vector duckdb_data_chunk_get_vector(duckdb_data_chunk, idx_t);
void duckdb_data_chunk_set_size(duckdb_data_chunk, idx_t);
duckdb_type duckdb_decimal_internal_type(duckdb_logical_type);
uint8_t duckdb_decimal_scale(duckdb_logical_type);
uint8_t duckdb_decimal_width(duckdb_logical_type);
void duckdb_destroy_arrow_converted_schema(duckdb_arrow_converted_schema *);
void duckdb_destroy_client_context(duckdb_client_context *);
void duckdb_destroy_config(duckdb_config *);
void duckdb_destroy_data_chunk(duckdb_data_chunk *);
void duckdb_destroy_error_data(duckdb_error_data *);
void duckdb_destroy_expression(duckdb_expression *);
void duckdb_destroy_logical_type(duckdb_logical_type *);
void duckdb_destroy_pending(duckdb_pending_result *);
void duckdb_destroy_prepare(duckdb_prepared_statement *);
void duckdb_destroy_result(duckdb_result *);
void duckdb_destroy_scalar_function(duckdb_scalar_function *);
void duckdb_destroy_selection_vector(duckdb_selection_vector);
void duckdb_destroy_table_function(duckdb_table_function *);
void duckdb_destroy_value(duckdb_value *);
void duckdb_disconnect(duckdb_connection *);
bool duckdb_error_data_has_error(duckdb_error_data);
const char *duckdb_error_data_message(duckdb_error_data);
duckdb_state duckdb_execute_pending(duckdb_pending_result, duckdb_result *);
duckdb_error_data duckdb_expression_fold(duckdb_client_context, duckdb_expression, duckdb_value *);
duckdb_data_chunk duckdb_fetch_chunk(duckdb_result);
void duckdb_free(void *);
void *duckdb_function_get_bind_data(duckdb_function_info);
void *duckdb_function_get_init_data(duckdb_function_info);
int64_t duckdb_get_int64(duckdb_value);
duckdb_type duckdb_get_type_id(duckdb_logical_type);
void *duckdb_init_get_bind_data(duckdb_init_info);
idx_t duckdb_init_get_column_count(duckdb_init_info);
idx_t duckdb_init_get_column_index(duckdb_init_info, idx_t);
void duckdb_init_set_error(duckdb_init_info, const char *);
void duckdb_init_set_init_data(duckdb_init_info, void *, duckdb_delete_callback_t);
void duckdb_init_set_max_threads(duckdb_init_info, idx_t);
void duckdb_interrupt(duckdb_connection);
duckdb_logical_type duckdb_list_type_child_type(duckdb_logical_type);
duckdb_vector duckdb_list_vector_get_child(duckdb_vector);
idx_t duckdb_list_vector_get_size(duckdb_vector);
duckdb_state duckdb_open_ext(const char *, duckdb_database *, duckdb_config, char **);
const char *duckdb_pending_error(duckdb_pending_result);
duckdb_state duckdb_pending_prepared_streaming(duckdb_prepared_statement, duckdb_pending_result *);
duckdb_state duckdb_prepare(duckdb_connection, const char *, duckdb_prepared_statement *);
const char *duckdb_prepare_error(duckdb_prepared_statement);
duckdb_statement_type duckdb_prepared_statement_type(duckdb_prepared_statement);
duckdb_state duckdb_query(duckdb_connection, const char *, duckdb_result *);
duckdb_state duckdb_register_scalar_function(duckdb_connection, duckdb_scalar_function);
duckdb_state duckdb_register_table_function(duckdb_connection, duckdb_table_function);
const char *duckdb_result_error(duckdb_result *);
duckdb_error_type duckdb_result_error_type(duckdb_result *);
void duckdb_scalar_function_add_parameter(duckdb_scalar_function, duckdb_logical_type);
duckdb_expression duckdb_scalar_function_bind_get_argument(duckdb_bind_info, idx_t);
void duckdb_scalar_function_bind_set_error(duckdb_bind_info, const char *);
void *duckdb_scalar_function_get_bind_data(duckdb_function_info);
void duckdb_scalar_function_get_client_context(duckdb_bind_info, duckdb_client_context *);
void duckdb_scalar_function_set_bind(duckdb_scalar_function, duckdb_scalar_function_bind_t);
void duckdb_scalar_function_set_bind_data(duckdb_bind_info, void *, duckdb_delete_callback_t);
void duckdb_scalar_function_set_bind_data_copy(duckdb_bind_info, duckdb_copy_callback_t);
void duckdb_scalar_function_set_error(duckdb_function_info, const char *);
void duckdb_scalar_function_set_function(duckdb_scalar_function, duckdb_scalar_function_t);
void duckdb_scalar_function_set_name(duckdb_scalar_function, const char *);
void duckdb_scalar_function_set_return_type(duckdb_scalar_function, duckdb_logical_type);
void duckdb_scalar_function_set_volatile(duckdb_scalar_function);
duckdb_error_data duckdb_schema_from_arrow(duckdb_connection, struct ArrowSchema *, duckdb_arrow_converted_schema *);
sel_t *duckdb_selection_vector_get_data_ptr(duckdb_selection_vector);
duckdb_state duckdb_set_config(duckdb_config, const char *, const char *);
void duckdb_slice_vector(duckdb_vector, duckdb_selection_vector, idx_t);
const char *duckdb_string_t_data(duckdb_string_t *);
uint32_t duckdb_string_t_length(duckdb_string_t);
idx_t duckdb_struct_type_child_count(duckdb_logical_type);
duckdb_logical_type duckdb_struct_type_child_type(duckdb_logical_type, idx_t);
duckdb_vector duckdb_struct_vector_get_child(duckdb_vector, idx_t);
void duckdb_table_function_add_parameter(duckdb_table_function, duckdb_logical_type);
void duckdb_table_function_set_bind(duckdb_table_function, duckdb_table_function_bind_t);
void duckdb_table_function_set_function(duckdb_table_function, duckdb_table_function_t);
void duckdb_table_function_set_init(duckdb_table_function, duckdb_table_function_init_t);
void duckdb_table_function_set_name(duckdb_table_function, const char *);
void duckdb_table_function_supports_projection_pushdown(duckdb_table_function, bool);
bool duckdb_validity_row_is_valid(uint64_t *, idx_t);
void duckdb_validity_set_row_invalid(uint64_t *, idx_t);
void duckdb_vector_ensure_validity_writable(duckdb_vector);
duckdb_logical_type duckdb_vector_get_column_type(duckdb_vector);
void *duckdb_vector_get_data(duckdb_vector);
uint64_t *duckdb_vector_get_validity(duckdb_vector);
void duckdb_vector_reference_vector(duckdb_vector, duckdb_vector);

#endif
