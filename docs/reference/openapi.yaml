components:
  schemas:
    Addresses:
      additionalProperties: false
      properties:
        cluster:
          type: string
        http:
          type: string
        https:
          type: boolean
        kafka:
          type: string
        kafka_tls:
          type: string
        postgresql:
          type: string
      type: object
    Alarm:
      additionalProperties: false
      properties:
        hint:
          type: string
        message:
          type: string
        severity:
          enum:
            - error
            - warning
          type: string
      required:
        - severity
        - message
      type: object
    Answer:
      additionalProperties: false
      properties:
        columns:
          items:
            $ref: "#/components/schemas/Column"
          type:
            - array
            - "null"
        command:
          description: the command tag
          examples:
            - SELECT 1
          type: string
        rows:
          description: objects by column name; int8 and numeric are strings
          items: {}
          type:
            - array
            - "null"
        truncated:
          description: more rows than max_rows, or than 64 MiB
          type: boolean
      required:
        - command
      type: object
    Answers:
      additionalProperties: false
      properties:
        notices:
          description: the warnings and notices of all statements, in order
          items:
            $ref: "#/components/schemas/QueryNotice"
          type:
            - array
            - "null"
        results:
          description: one per statement
          items:
            $ref: "#/components/schemas/Answer"
          type:
            - array
            - "null"
      required:
        - results
      type: object
    AppendInputBody:
      additionalProperties: false
      properties:
        expect:
          description: conditions that must hold immediately before the append
          items:
            $ref: "#/components/schemas/ExpectIn"
          type:
            - array
            - "null"
        records:
          description: appended atomically, across topics
          items:
            $ref: "#/components/schemas/RecordIn"
          minItems: 1
          type:
            - array
            - "null"
      required:
        - records
      type: object
    AppendOutputBody:
      additionalProperties: false
      properties:
        notices:
          description: what triggers have raised
          items:
            $ref: "#/components/schemas/QueryNotice"
          type:
            - array
            - "null"
        position:
          description: the append's position in the log, for /v1/wait
          examples:
            - 1/42
          type: string
        records:
          description: the location of each record, in the request's order
          items:
            $ref: "#/components/schemas/PlaceOut"
          type:
            - array
            - "null"
        time:
          format: date-time
          type: string
      required:
        - position
        - time
        - records
      type: object
    Archive:
      additionalProperties: false
      properties:
        encrypted:
          type: boolean
        from:
          description: every time from then to until can be restored; absent before the first snapshot
          format: date-time
          type: string
        lag_seconds:
          description: for how long commits have been waiting for their upload
          format: double
          type: number
        repo:
          type: string
        snapshot:
          description: when the newest snapshot was taken
          format: date-time
          type: string
        until:
          format: date-time
          type: string
      required:
        - repo
        - lag_seconds
      type: object
    Attribute:
      additionalProperties: false
      properties:
        foreign:
          type: boolean
        key:
          type: boolean
        name:
          type: string
        not_null:
          type: boolean
        type:
          type: string
      required:
        - name
        - type
      type: object
    Backup:
      additionalProperties: false
      properties:
        id:
          type: string
        repo:
          type: string
        until:
          description: it contains all appends up to this time
          format: date-time
          type: string
      required:
        - repo
        - id
        - until
      type: object
    BackupEvent:
      additionalProperties: false
      properties:
        backup:
          $ref: "#/components/schemas/Summary"
        bytes_done:
          format: int64
          type: integer
        bytes_total:
          format: int64
          type: integer
        done:
          format: int64
          type: integer
        error:
          type: string
        hint:
          type: string
        total:
          format: int64
          type: integer
      type: object
    BackupInputBody:
      additionalProperties: false
      properties:
        full:
          description: read the whole log again and rewrite every block
          type: boolean
        key:
          contentEncoding: base64
          description: the 32 bytes that open an encrypted repository, or encrypt a new one
          type: string
        repo:
          description: the repository's address on the server
          examples:
            - file:///var/backups/miracledb
          minLength: 1
          type: string
        set:
          description: a new name, sent to one replica of each shard at the same time, so that their backups share a restore point
          maxLength: 64
          type: string
      required:
        - repo
      type: object
    Boundary:
      additionalProperties: false
      properties:
        after:
          anyOf:
            - format: int64
              minimum: 0
              type:
                - integer
                - "null"
            - pattern: ^[0-9]{1,18}$
              type: string
          description: a value of _position; null, which is max(_position) of no events, is the start of the log
        tags:
          items:
            type: string
          minItems: 1
          type:
            - array
            - "null"
      required:
        - tags
        - after
      type: object
    Branch:
      additionalProperties: false
      properties:
        cluster_id:
          type: string
        data:
          type: string
        position:
          description: its last append
          type: string
        time:
          format: date-time
          type: string
        warnings:
          items:
            type: string
          type:
            - array
            - "null"
      required:
        - data
        - cluster_id
        - position
        - time
      type: object
    BranchRequest:
      additionalProperties: false
      properties:
        data:
          description: "the new data directory: an absolute path on the server's machine"
          minLength: 1
          type: string
        to_offset:
          examples:
            - orders/0=1234
          type: string
        to_point:
          description: the name of a restore point
          type: string
        to_timestamp:
          description: RFC 3339
          type: string
      required:
        - data
      type: object
    ClusterCheck:
      additionalProperties: false
      properties:
        compared:
          description: the ids of the members that were compared
          items:
            format: int64
            minimum: 0
            type: integer
          type:
            - array
            - "null"
        differences:
          items:
            $ref: "#/components/schemas/ClusterDifference"
          type:
            - array
            - "null"
        equal:
          description: every member was compared, and nothing differs
          type: boolean
        position:
          type: string
        relations:
          format: int64
          type: integer
        skipped:
          items:
            $ref: "#/components/schemas/SkippedMember"
          type:
            - array
            - "null"
      required:
        - position
        - equal
        - relations
        - compared
        - skipped
        - differences
      type: object
    ClusterDifference:
      additionalProperties: false
      properties:
        members:
          items:
            $ref: "#/components/schemas/MemberDigest"
          type:
            - array
            - "null"
        relation:
          type: string
      required:
        - relation
        - members
      type: object
    ClusterMember:
      additionalProperties: false
      properties:
        addresses:
          $ref: "#/components/schemas/Addresses"
        age:
          description: "seconds since its tables last had every commit; null: not known"
          format: double
          type:
            - number
            - "null"
        id:
          format: int64
          minimum: 0
          type: integer
        lag:
          description: age in seconds of the oldest commit that its tables lack; null if unknown
          format: double
          type:
            - number
            - "null"
        level:
          description: the newest kind of entries and definitions that its release reads
          format: int64
          type: integer
        position:
          description: "what its tables have applied; empty: not known"
          type: string
        reachable:
          type: boolean
        role:
          description: a learner has no vote; a joining member has not started yet, or in a sharded cluster has not caught up
          enum:
            - leader
            - follower
            - learner
            - joining
          type: string
        shard:
          description: "its part of each sharded stream; 1/1: everything"
          type: string
        stopped_views:
          items:
            type: string
          type:
            - array
            - "null"
        version:
          type: string
      required:
        - id
        - role
        - reachable
        - addresses
        - position
        - age
        - lag
        - version
        - shard
      type: object
    ClusterStatus:
      additionalProperties: false
      properties:
        leader:
          description: the leader's id; 0 if this member knows none
          format: int64
          minimum: 0
          type: integer
        members:
          items:
            $ref: "#/components/schemas/ClusterMember"
          type:
            - array
            - "null"
        self:
          description: the id of the member that answers
          format: int64
          minimum: 0
          type: integer
        term:
          format: int64
          minimum: 0
          type: integer
        warnings:
          description: problems that need an operator
          items:
            $ref: "#/components/schemas/Alarm"
          type:
            - array
            - "null"
      required:
        - leader
        - term
        - self
        - members
        - warnings
      type: object
    Column:
      additionalProperties: false
      properties:
        name:
          type: string
        type:
          type: string
      required:
        - name
        - type
      type: object
    Completion:
      additionalProperties: false
      properties:
        functions:
          items:
            $ref: "#/components/schemas/Function"
          type:
            - array
            - "null"
        keywords:
          items:
            type: string
          type:
            - array
            - "null"
        settings:
          items:
            $ref: "#/components/schemas/Setting"
          type:
            - array
            - "null"
        types:
          items:
            type: string
          type:
            - array
            - "null"
      required:
        - functions
        - keywords
        - types
        - settings
      type: object
    DefinitionOutputBody:
      additionalProperties: false
      properties:
        sql:
          description: the statements that create the relation, with its indexes, policies and comments, and without privileges
          type: string
      required:
        - sql
      type: object
    Detail:
      additionalProperties: false
      properties:
        code:
          description: SQLSTATE
          examples:
            - "42703"
          type: string
        current_revision:
          description: of the key whose events are in conflict with an append
          format: int64
          type: integer
        detail:
          type: string
        hint:
          type: string
        message:
          type: string
        position:
          description: 1-based character position in the request's sql
          format: int64
          type: integer
      required:
        - code
        - message
      type: object
    Diagram:
      additionalProperties: false
      properties:
        references:
          items:
            $ref: "#/components/schemas/Reference"
          type:
            - array
            - "null"
        tables:
          items:
            $ref: "#/components/schemas/Table"
          type:
            - array
            - "null"
      required:
        - tables
        - references
      type: object
    Disk:
      additionalProperties: false
      properties:
        free_bytes:
          format: int64
          type: integer
        path:
          type: string
        total_bytes:
          format: int64
          type: integer
      required:
        - path
        - total_bytes
        - free_bytes
      type: object
    Door:
      additionalProperties: false
      properties:
        address:
          type: string
        connections:
          description: open connections, where they are counted
          format: int64
          type: integer
        name:
          examples:
            - PostgreSQL
          type: string
      required:
        - name
        - address
      type: object
    ErrorDetail:
      additionalProperties: false
      properties:
        location:
          description: Where the error occurred, e.g. 'body.items[3].tags' or 'path.thing-id'
          type: string
        message:
          description: Error message text
          type: string
        value:
          description: The value at the given location
      type: object
    ExpectIn:
      additionalProperties: false
      properties:
        key:
          description: the record's key
          type: string
        key_base64:
          contentEncoding: base64
          description: the key, if it is not text
          type: string
        last_offset:
          description: "the offset of the last record with the key, -1: there is none; the topic needs miracle.key.index=true"
          format: int64
          minimum: -1
          type: integer
        next_offset:
          description: the offset that the next record of the partition must get
          format: int64
          minimum: 0
          type: integer
        partition:
          description: "default: that of the key; last_offset may then be in any partition"
          format: int32
          minimum: 0
          type: integer
        topic:
          minLength: 1
          type: string
      required:
        - topic
      type: object
    ExportInputBody:
      additionalProperties: false
      properties:
        as_of:
          description: "read tables and views as they were then: a time or a position"
          type: string
        params:
          description: values of $1, $2..., as for /v1/query
          items: {}
          type:
            - array
            - "null"
        sql:
          description: one statement that only reads
          examples:
            - SELECT 1 AS n
          minLength: 1
          type: string
      required:
        - sql
      type: object
    ForeignKey:
      additionalProperties: false
      properties:
        columns:
          items:
            type: string
          type:
            - array
            - "null"
        name:
          type: string
        referred:
          items:
            type: string
          type:
            - array
            - "null"
        schema:
          type: string
        table:
          type: string
      required:
        - name
        - columns
        - schema
        - table
        - referred
      type: object
    Function:
      additionalProperties: false
      properties:
        kind:
          enum:
            - function
            - aggregate
            - window
            - set
          type: string
        name:
          type: string
        signatures:
          examples:
            - - date_trunc(text, timestamp) timestamp
          items:
            type: string
          type:
            - array
            - "null"
      required:
        - name
        - kind
        - signatures
      type: object
    Group:
      additionalProperties: false
      properties:
        group:
          type: string
        lag:
          description: records that it has not committed yet
          format: int64
          type: integer
        members:
          format: int64
          type: integer
        topics:
          items:
            $ref: "#/components/schemas/GroupLag"
          type:
            - array
            - "null"
      required:
        - group
        - members
        - lag
        - topics
      type: object
    GroupLag:
      additionalProperties: false
      properties:
        lag:
          format: int64
          type: integer
        topic:
          type: string
      required:
        - topic
        - lag
      type: object
    Health:
      additionalProperties: false
      properties:
        alarms:
          description: problems that need an operator
          items:
            $ref: "#/components/schemas/Alarm"
          type:
            - array
            - "null"
        archive:
          $ref: "#/components/schemas/Archive"
          description: of a leader with --archive
        backup:
          $ref: "#/components/schemas/Backup"
          description: this server's latest backup
        disk:
          $ref: "#/components/schemas/Disk"
        doors:
          items:
            $ref: "#/components/schemas/Door"
          type:
            - array
            - "null"
        fresh_as_of:
          description: tables and views have seen everything until then
          format: date-time
          type: string
        groups:
          description: Kafka's consumer groups
          items:
            $ref: "#/components/schemas/Group"
          type:
            - array
            - "null"
        memory_bytes:
          description: memory of the server's process
          format: int64
          type: integer
        open:
          description: what clients can do without credentials or TLS; alarms too, once the server has a password or a public listener
          items:
            $ref: "#/components/schemas/Alarm"
          type:
            - array
            - "null"
        ready:
          type: boolean
        role:
          description: a single node is a leader
          enum:
            - leader
            - follower
          type: string
        started:
          format: date-time
          type: string
        version:
          type: string
      required:
        - alarms
        - open
        - ready
        - role
        - version
        - started
        - doors
        - groups
        - disk
        - memory_bytes
      type: object
    HistoryEntry:
      additionalProperties: false
      properties:
        at:
          description: when the query began
          format: date-time
          type: string
        error:
          type: string
        id:
          description: pass it as before= for the next page
          format: int64
          type: integer
        ms:
          format: double
          type: number
        rows:
          description: rows sent
          format: int64
          type: integer
        sql:
          type: string
      required:
        - id
        - sql
        - at
        - ms
        - rows
      type: object
    HistoryOutputBody:
      additionalProperties: false
      properties:
        records:
          description: the newest first
          items:
            $ref: "#/components/schemas/RecordOut"
          type:
            - array
            - "null"
      required:
        - records
      type: object
    Hold:
      additionalProperties: false
      properties:
        after:
          description: the position at which the repository's last backup ends
          type: string
        bytes:
          description: the size of expired records and dropped topics that stay on disk for it
          format: int64
          type: integer
        repo:
          type: string
        since:
          description: when the first append after it was committed
          format: date-time
          type: string
      required:
        - repo
        - after
        - bytes
      type: object
    ImportColumn:
      additionalProperties: false
      properties:
        example:
          description: a value as the file spells it
          type: string
        name:
          type: string
        nulls:
          description: rows without a value
          format: int64
          type: integer
        type:
          type: string
      required:
        - name
        - type
      type: object
    ImportCounts:
      additionalProperties: false
      properties:
        empty:
          format: int64
          type: integer
        header:
          format: int64
          type: integer
        imported:
          format: int64
          type: integer
        refused:
          description: titles, units, totals and notes
          format: int64
          type: integer
        unit:
          description: what is counted
          enum:
            - line
            - row
            - object
          type: string
      required:
        - unit
        - header
        - imported
        - refused
        - empty
      type: object
    ImportLeftOut:
      additionalProperties: false
      properties:
        line:
          format: int64
          type: integer
        reason:
          examples:
            - a total
          type: string
        text:
          type: string
      required:
        - line
        - reason
        - text
      type: object
    ImportLine:
      additionalProperties: false
      properties:
        error:
          $ref: "#/components/schemas/Detail"
        progress:
          $ref: "#/components/schemas/ImportProgress"
        result:
          $ref: "#/components/schemas/ImportResult"
      type: object
    ImportProgress:
      additionalProperties: false
      properties:
        phase:
          enum:
            - reading
            - checking
            - importing
            - committing
          type: string
        rows:
          format: int64
          type: integer
        total:
          description: rows of the file, once they are known
          format: int64
          type: integer
      required:
        - phase
        - rows
      type: object
    ImportResult:
      additionalProperties: false
      properties:
        columns:
          items:
            $ref: "#/components/schemas/ImportColumn"
          type:
            - array
            - "null"
        details:
          description: how the file was read
          examples:
            - - separated by semicolon
          items:
            type: string
          type:
            - array
            - "null"
        exists:
          description: whether the table already existed
          type: boolean
        format:
          examples:
            - CSV
          type: string
        imported:
          type: boolean
        left_out:
          description: the first 20 refused lines
          items:
            $ref: "#/components/schemas/ImportLeftOut"
          type:
            - array
            - "null"
        lines:
          $ref: "#/components/schemas/ImportCounts"
          description: each line of the file is counted once
        rows:
          format: int64
          type: integer
        sample:
          description: the first rows as they are, or would be, stored
          items:
            items:
              type:
                - string
                - "null"
            type:
              - array
              - "null"
          type:
            - array
            - "null"
        sheets:
          description: all sheets of a workbook
          items:
            type: string
          type:
            - array
            - "null"
        table:
          type: string
      required:
        - table
        - exists
        - format
        - columns
        - rows
        - lines
        - imported
      type: object
    KeyOffsetsOutputBody:
      additionalProperties: false
      properties:
        offsets:
          description: the newest first
          items:
            format: int64
            type: integer
          type:
            - array
            - "null"
        topic_id:
          description: the id from Kafka's Metadata response, in hexadecimal, to check that this is the intended topic
          type: string
      required:
        - topic_id
        - offsets
      type: object
    MemberDigest:
      additionalProperties: false
      properties:
        faults:
          description: the rows on which a view fails
          format: int64
          type: integer
        hash:
          description: "empty: the relation is missing or stopped there"
          type: string
        id:
          format: int64
          minimum: 0
          type: integer
        rows:
          format: int64
          type: integer
        stopped:
          description: why a view has stopped
          type: string
      required:
        - id
        - rows
        - hash
      type: object
    PartitionOut:
      additionalProperties: false
      properties:
        end:
          description: the offset after the last record
          format: int64
          type: integer
        partition:
          format: int32
          type: integer
        stable:
          description: the first offset of a transaction that was open, end when there was none
          format: int64
          type: integer
        start:
          description: the first offset that is kept
          format: int64
          type: integer
      required:
        - partition
        - start
        - end
        - stable
      type: object
    PipelineEdge:
      additionalProperties: false
      properties:
        from:
          type: string
        to:
          type: string
      required:
        - from
        - to
      type: object
    PipelineNode:
      additionalProperties: false
      properties:
        class:
          description: "how it is maintained: incremental, recompute by group, or recompute"
          type: string
        cpu_load:
          description: share of one processor, over the last ten seconds
          format: double
          type: number
        cpu_ms:
          description: CPU time since the view's circuit was opened
          format: double
          type: number
        id:
          type: string
        kind:
          description: topic, stream, table, materialized view or view
          type: string
        lag_ms:
          description: age of the oldest append that it has not applied; 0 if there is none
          format: int64
          type: integer
        name:
          type: string
        own_lag_ms:
          description: how long a step of the view takes
          format: double
          type: number
        rate:
          description: records or changed rows per second, over the last ten seconds
          format: double
          type: number
        rows:
          format: int64
          type: integer
        schema:
          description: the relation's schema
          type: string
        state_bytes:
          format: int64
          type: integer
        state_entries:
          description: entries in the view's state
          format: int64
          type: integer
        stopped:
          description: why it has stopped
          type: string
        unbounded:
          description: a warning for each part of the state that grows without bound
          items:
            type: string
          type:
            - array
            - "null"
      required:
        - id
        - name
        - kind
        - rows
        - lag_ms
        - rate
      type: object
    PipelineOutputBody:
      additionalProperties: false
      properties:
        edges:
          items:
            $ref: "#/components/schemas/PipelineEdge"
          type:
            - array
            - "null"
        nodes:
          items:
            $ref: "#/components/schemas/PipelineNode"
          type:
            - array
            - "null"
      required:
        - nodes
        - edges
      type: object
    PlaceOut:
      additionalProperties: false
      properties:
        duplicate:
          description: the stream had the event already, with this revision; the offset stays unused
          type: boolean
        offset:
          description: -1 if an INSERT or a DELETE has written nothing for the record
          format: int64
          type: integer
        partition:
          format: int32
          type: integer
        revision:
          description: of an event of a keyed stream
          format: int64
          type: integer
        topic:
          type: string
      required:
        - topic
        - partition
        - offset
      type: object
    Problem:
      additionalProperties: false
      properties:
        code:
          description: SQLSTATE
          examples:
            - "42703"
          type: string
        current_revision:
          description: of the key whose events are in conflict with an append
          format: int64
          type: integer
        detail:
          description: A human-readable explanation specific to this occurrence of the problem.
          examples:
            - Property foo is required but is missing.
          type: string
        errors:
          description: Optional list of individual error details
          items:
            $ref: "#/components/schemas/ErrorDetail"
          type:
            - array
            - "null"
        hint:
          type: string
        instance:
          description: A URI reference that identifies the specific occurrence of the problem.
          examples:
            - https://example.com/error-log/abc123
          format: uri
          type: string
        notices:
          description: the warnings and notices that preceded the error
          items:
            $ref: "#/components/schemas/QueryNotice"
          type:
            - array
            - "null"
        position:
          description: 1-based character position in the request's sql
          format: int64
          type: integer
        status:
          description: HTTP status code
          examples:
            - 400
          format: int64
          type: integer
        title:
          description: A short, human-readable summary of the problem type. This value should not change between occurrences of the error.
          examples:
            - Bad Request
          type: string
        type:
          default: about:blank
          description: A URI reference to human-readable documentation for the error.
          examples:
            - https://example.com/errors/example
          format: uri
          type: string
      type: object
    Proposal:
      additionalProperties: false
      properties:
        notes:
          description: which fields have no column, and what is a guess
          items:
            type: string
          type:
            - array
            - "null"
        sampled:
          description: number of newest records that were examined
          format: int64
          type: integer
        sql:
          description: a CREATE TABLE statement, after the notes as comments
          type: string
        unreadable:
          description: how many of them no declaration can read
          format: int64
          type: integer
      required:
        - sql
        - sampled
        - unreadable
      type: object
    QueriesOutputBody:
      additionalProperties: false
      properties:
        entries:
          description: the newest first
          items:
            $ref: "#/components/schemas/HistoryEntry"
          type:
            - array
            - "null"
      required:
        - entries
      type: object
    QueryBody:
      additionalProperties: false
      properties:
        as_of:
          description: "read tables and views as they were then: a time or a position; nothing can be written"
          examples:
            - 2026-11-22 10:00
          type: string
        dry_run:
          description: run the statements and check constraints, then roll back; sequences still advance
          type: boolean
        id:
          description: a name for DELETE /v1/query/{id}, which cancels the query
          maxLength: 200
          type: string
        max_rows:
          description: "maximum rows per statement; default: 10000, or unlimited with NDJSON"
          format: int64
          minimum: 1
          type: integer
        no_history:
          description: leave the query out of the user's history
          type: boolean
        params:
          description: "values of $1, $2... in all statements: strings in PostgreSQL's text form, numbers, booleans, null, lists for arrays"
          items: {}
          type:
            - array
            - "null"
        read_only:
          description: refuse any change
          type: boolean
        sql:
          description: one or more statements, which are one transaction unless they say otherwise
          examples:
            - SELECT 1
          minLength: 1
          type: string
      required:
        - sql
      type: object
    QueryLine:
      additionalProperties: false
      properties:
        columns:
          description: a statement's result begins
          items:
            $ref: "#/components/schemas/Column"
          type: array
        error:
          $ref: "#/components/schemas/Detail"
          description: "the request has failed: nothing follows, and what its statements wrote is undone"
        notice:
          $ref: "#/components/schemas/QueryNotice"
        rows:
          description: some of its rows, values in the columns' order; int8 and numeric are strings
          items:
            items: {}
            type:
              - array
              - "null"
          type:
            - array
            - "null"
        stats:
          $ref: "#/components/schemas/QueryStats"
          description: the statement has ended
      type: object
    QueryNotice:
      additionalProperties: false
      properties:
        code:
          type: string
        detail:
          type: string
        hint:
          type: string
        message:
          type: string
        severity:
          examples:
            - NOTICE
          type: string
      required:
        - severity
        - message
      type: object
    QueryStats:
      additionalProperties: false
      properties:
        command:
          description: the command tag
          examples:
            - SELECT 1
          type: string
        engine:
          description: "the executor, as EXPLAIN names it: row executor or analytical engine"
          type: string
        fresh_as_of:
          description: all appends up to this time are visible
          format: date-time
          type: string
        ms:
          description: milliseconds since the statement began
          format: double
          type: number
        rows:
          description: rows sent
          format: int64
          type: integer
        truncated:
          description: there are more rows than max_rows
          type: boolean
      required:
        - command
        - rows
        - ms
        - truncated
      type: object
    RecordIn:
      additionalProperties: false
      properties:
        expect_no_events:
          description: "for a keyed stream: no event with all the tags may have arrived after the position"
          items:
            $ref: "#/components/schemas/Boundary"
          type:
            - array
            - "null"
        expected_revision:
          anyOf:
            - format: int64
              minimum: 0
              type:
                - integer
                - "null"
            - pattern: ^[0-9]{1,18}$
              type: string
          description: "for a keyed stream: the revision that the key must have before this event; 0: it has no events"
        headers:
          additionalProperties: {}
          description: strings by name; a list repeats a header
          type: object
        key:
          type:
            - string
            - "null"
        key_base64:
          contentEncoding: base64
          description: the key, if it is not text
          type: string
        partition:
          description: "default: the partition of a sharded stream's shard key, or of the key's last record if expect names the key, else the one that Kafka's clients choose for the key; without a key, the first"
          format: int32
          minimum: 0
          type: integer
        timestamp:
          description: "default: now"
          format: date-time
          type: string
        topic:
          description: the name of a table or stream, or of a topic
          minLength: 1
          type: string
        value:
          description: "the value where it is JSON; else a string of its text, also where that is itself a JSON string or null; null: a tombstone"
        value_base64:
          contentEncoding: base64
          description: the value, if it is not text
          type: string
      required:
        - topic
      type: object
    RecordOut:
      additionalProperties: false
      properties:
        headers:
          additionalProperties: {}
          description: by name; a repeated header is a list
          type: object
        key:
          type:
            - string
            - "null"
        key_base64:
          contentEncoding: base64
          description: the key, if it is not text
          type: string
        offset:
          format: int64
          type: integer
        partition:
          format: int32
          type: integer
        position:
          type: string
        timestamp:
          format: date-time
          type: string
        topic:
          type: string
        value:
          description: "the value where it is JSON; else a string of its text, also where that is itself a JSON string or null; null: a tombstone"
        value_base64:
          contentEncoding: base64
          description: the value, if it is not text
          type: string
      required:
        - topic
        - partition
        - offset
        - position
        - timestamp
      type: object
    Reference:
      additionalProperties: false
      properties:
        columns:
          items:
            type: string
          type:
            - array
            - "null"
        from:
          format: int64
          type: integer
        name:
          type: string
        optional:
          type: boolean
        to:
          format: int64
          type: integer
        unique:
          type: boolean
      required:
        - name
        - from
        - to
        - columns
      type: object
    Relation:
      additionalProperties: false
      properties:
        bytes:
          format: int64
          type: integer
        changed:
          description: when a row changed last
          format: date-time
          type: string
        columns:
          items:
            $ref: "#/components/schemas/SchemaColumn"
          type:
            - array
            - "null"
        comment:
          type: string
        indexes:
          items:
            $ref: "#/components/schemas/SchemaIndex"
          type:
            - array
            - "null"
        internal:
          description: whether the server uses it internally
          type: boolean
        key:
          items:
            type: string
          type:
            - array
            - "null"
        kind:
          type: string
        lag_ms:
          description: age of the oldest append that a materialized view has not applied
          format: int64
          type: integer
        name:
          type: string
        query:
          type: string
        reads:
          description: the relations that a view reads
          items:
            type: string
          type:
            - array
            - "null"
        references:
          items:
            $ref: "#/components/schemas/ForeignKey"
          type:
            - array
            - "null"
        rejected:
          description: number of records in the relation's __rejected
          format: int64
          type: integer
        rows:
          description: an estimate; absent where rows are not counted
          format: int64
          type: integer
        schema:
          type: string
        stopped:
          description: why a materialized view has stopped
          type: string
        topic:
          type: string
      required:
        - schema
        - name
        - kind
        - columns
      type: object
    SaveInputBody:
      additionalProperties: false
      properties:
        chart: {}
        name:
          description: as in the path
          type: string
        sql:
          maxLength: 60000
          minLength: 1
          type: string
      required:
        - sql
      type: object
    SavedListOutputBody:
      additionalProperties: false
      properties:
        saved:
          description: by name
          items:
            $ref: "#/components/schemas/SavedQuery"
          type:
            - array
            - "null"
      required:
        - saved
      type: object
    SavedQuery:
      additionalProperties: false
      properties:
        chart:
          description: the studio's chart settings
        name:
          type: string
        sql:
          type: string
      required:
        - name
        - sql
      type: object
    SchemaColumn:
      additionalProperties: false
      properties:
        comment:
          type: string
        default:
          type: string
        key:
          description: part of the primary key
          type: boolean
        name:
          type: string
        not_null:
          type: boolean
        type:
          type: string
      required:
        - name
        - type
      type: object
    SchemaIndex:
      additionalProperties: false
      properties:
        columns:
          items:
            type: string
          type:
            - array
            - "null"
        name:
          type: string
        unique:
          type: boolean
      required:
        - name
        - columns
      type: object
    SchemaOutputBody:
      additionalProperties: false
      properties:
        fresh_as_of:
          description: all appends up to this time are visible
          format: date-time
          type: string
        position:
          description: the last append that tables and views have seen
          examples:
            - 1/42
          type: string
        relations:
          description: those on which the caller has a privilege
          items:
            $ref: "#/components/schemas/Relation"
          type:
            - array
            - "null"
        search_path:
          description: the schemas in which the caller's queries look for a name
          items:
            type: string
          type:
            - array
            - "null"
      required:
        - relations
        - search_path
        - position
        - fresh_as_of
      type: object
    Setting:
      additionalProperties: false
      properties:
        default:
          type: string
        description:
          type: string
        name:
          type: string
      required:
        - name
        - default
        - description
      type: object
    SkippedMember:
      additionalProperties: false
      properties:
        id:
          format: int64
          minimum: 0
          type: integer
        reason:
          type: string
      required:
        - id
        - reason
      type: object
    Summary:
      additionalProperties: false
      properties:
        appends:
          format: int64
          minimum: 0
          type: integer
        cluster_id:
          type: string
        common:
          format: date-time
          type: string
        continuous:
          type: boolean
        covered:
          format: date-time
          type: string
        created:
          format: date-time
          type: string
        from:
          type: string
        from_time:
          format: date-time
          type: string
        id:
          type: string
        new_blocks:
          format: int64
          type: integer
        new_bytes:
          format: int64
          type: integer
        paused:
          type: boolean
        previous:
          type: string
        prior:
          type: string
        raw:
          format: int64
          type: integer
        shard:
          type: string
        state:
          type: string
        stored:
          format: int64
          type: integer
        timeline:
          type: string
        to:
          type: string
        to_time:
          format: date-time
          type: string
        tool:
          type: string
      required:
        - id
        - cluster_id
        - tool
        - created
        - from
        - prior
        - to
        - from_time
        - to_time
        - covered
        - appends
        - raw
        - stored
        - new_blocks
        - new_bytes
      type: object
    Table:
      additionalProperties: false
      properties:
        columns:
          items:
            $ref: "#/components/schemas/Attribute"
          type:
            - array
            - "null"
        name:
          type: string
        schema:
          type: string
      required:
        - schema
        - name
        - columns
      type: object
    TopicOutputBody:
      additionalProperties: false
      properties:
        partitions:
          items:
            $ref: "#/components/schemas/PartitionOut"
          type:
            - array
            - "null"
        position:
          description: the last append that it includes
          type: string
        topic:
          type: string
      required:
        - topic
        - position
        - partitions
      type: object
    TopicRow:
      additionalProperties: false
      properties:
        config:
          additionalProperties:
            type: string
          description: settings that are not the defaults
          type: object
        internal:
          type: boolean
        kind:
          type: string
        partitions:
          format: int32
          type: integer
        records:
          description: an estimate that includes records removed by compaction
          format: int64
          type: integer
        relation:
          description: the relation that is declared over the topic
          type: string
        topic:
          type: string
        undeclared:
          description: a topic of the Kafka cluster that no relation reads; listed for superusers
          type: boolean
      required:
        - topic
        - partitions
        - records
      type: object
    TopicsOutputBody:
      additionalProperties: false
      properties:
        topics:
          items:
            $ref: "#/components/schemas/TopicRow"
          type:
            - array
            - "null"
      required:
        - topics
      type: object
    TransferBody:
      additionalProperties: false
      properties:
        to:
          description: the id of the new leader; without it, the voter that lags least
          format: int64
          minimum: 0
          type: integer
      type: object
    WaitOutputBody:
      additionalProperties: false
      properties:
        position:
          description: the position that views and readers have reached
          type: string
      required:
        - position
      type: object
info:
  title: MiracleDB
  version: "1"
openapi: 3.1.0
paths:
  /healthz:
    get:
      operationId: alive
      responses:
        "200":
          content:
            text/plain:
              schema:
                type: string
          description: the answer
      summary: Whether the server is running
  /metrics:
    get:
      operationId: metrics
      responses:
        "200":
          content:
            text/plain:
              schema:
                type: string
          description: the answer
      summary: Metrics for Prometheus
  /readyz:
    get:
      operationId: ready
      responses:
        "200":
          content:
            text/plain:
              schema:
                type: string
          description: the answer
      summary: "Whether it answers queries: 503 while it recovers or is too far behind; with ?leader, also on a follower"
  /v1/append:
    post:
      description: "The records are one entry of the log, and an INSERT for a table or stream. 400: a record does not fit. 409: a condition does not hold. current_revision then has the revision of the key, or errors[].value.actual the actual offset."
      operationId: append
      parameters:
        - description: "unique for each request: a repeat is not run again. It gets the first answer, or 08007 if that is not kept"
          in: header
          name: Idempotency-Key
          schema:
            description: "unique for each request: a repeat is not run again. It gets the first answer, or 08007 if that is not kept"
            maxLength: 200
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/AppendInputBody"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/AppendOutputBody"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Append records to tables, streams and topics atomically, with optional conditions
  /v1/backups:
    post:
      description: "Returns JSON lines: progress, and then the backup or an error. Without the last line, the outcome is unknown."
      operationId: backup
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/BackupInputBody"
        required: true
      responses:
        "200":
          content:
            application/x-ndjson:
              schema:
                $ref: "#/components/schemas/BackupEvent"
          description: progress and outcome
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Create a backup
  /v1/backups/holds:
    delete:
      operationId: release-backup-hold
      parameters:
        - description: the repository's address on the server
          explode: false
          in: query
          name: repo
          schema:
            description: the repository's address on the server
            type: string
      responses:
        "204":
          description: No Content
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Release what the log keeps for a repository
    get:
      operationId: list-backup-holds
      responses:
        "200":
          content:
            application/json:
              schema:
                items:
                  $ref: "#/components/schemas/Hold"
                type:
                  - array
                  - "null"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: List what the log keeps for backups
  /v1/branches:
    post:
      operationId: branch
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/BranchRequest"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Branch"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Make a paused copy of the database in a new data directory
  /v1/cluster:
    get:
      description: Any member answers from what the others have reported, also without a leader.
      operationId: cluster-status
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ClusterStatus"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: List the cluster's members, its leader and their lag
  /v1/cluster/check:
    post:
      description: Each member reads all its rows at one position. Writes continue meanwhile.
      operationId: cluster-check
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ClusterCheck"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Compare all relations between the members
  /v1/cluster/members/{id}:
    delete:
      operationId: cluster-remove
      parameters:
        - in: path
          name: id
          required: true
          schema:
            format: int64
            minimum: 1
            type: integer
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ClusterStatus"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Remove a member permanently
  /v1/cluster/transfer:
    post:
      operationId: cluster-transfer
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/TransferBody"
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ClusterStatus"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Hand leadership to another member
  /v1/export:
    post:
      description: Numbers, dates, times, bytes, UUIDs, JSON and arrays of them keep their types. A column of another type is text, and so is one with a value that Parquet cannot hold, such as an infinite date or a numeric of more than 38 digits.
      operationId: export
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/ExportInputBody"
        required: true
      responses:
        "200":
          content:
            application/vnd.apache.parquet: {}
          description: the file
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: A query's rows as a Parquet file
  /v1/health:
    get:
      operationId: health
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Health"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: "Server health: alarms, listeners, consumer groups, backups and disk"
  /v1/history:
    delete:
      description: Its records leave the log when they are 30 days old.
      operationId: clear-history
      responses:
        "204":
          description: No Content
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Clear the user's history
    get:
      description: Lists queries sent to POST /v1/query, without passwords.
      operationId: history
      parameters:
        - explode: false
          in: query
          name: limit
          schema:
            default: 100
            format: int64
            maximum: 1000
            minimum: 1
            type: integer
        - description: only entries older than this id, for paging
          explode: false
          in: query
          name: before
          schema:
            default: -1
            description: only entries older than this id, for paging
            format: int64
            minimum: -1
            type: integer
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/QueriesOutputBody"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: The user's queries of the last 30 days
  /v1/import:
    post:
      description: "The body is the file as it is: CSV, TSV, JSON, JSON Lines, Parquet, Excel (.xlsx), also compressed with gzip. Format, encoding, separator, header and types are detected; an existing table's types take precedence. Ambiguous input is refused, and the error names the value and the option that resolves it. The import is atomic. With Accept: application/x-ndjson the response has lines of progress, followed by the result or an error."
      operationId: import
      parameters:
        - description: application/x-ndjson streams progress
          in: header
          name: Accept
          schema:
            description: application/x-ndjson streams progress
            type: string
        - description: the file's name, which is also the default table name
          explode: false
          in: query
          name: file
          schema:
            description: the file's name, which is also the default table name
            examples:
              - orders.csv
            type: string
        - description: the table, with its schema if that is not in the search path; it is created if it does not exist
          explode: false
          in: query
          name: table
          schema:
            description: the table, with its schema if that is not in the search path; it is created if it does not exist
            examples:
              - orders
            type: string
        - description: read the file and check each value against its column's type, without a change
          explode: false
          in: query
          name: dry_run
          schema:
            description: read the file and check each value against its column's type, without a change
            type: boolean
        - description: character encoding of a text file
          explode: false
          in: query
          name: encoding
          schema:
            description: character encoding of a text file
            examples:
              - windows-1252
            type: string
        - description: "field delimiter: one character, or tab"
          explode: false
          in: query
          name: delimiter
          schema:
            description: "field delimiter: one character, or tab"
            type: string
        - description: "quote character, or none; default: the double quote"
          explode: false
          in: query
          name: quote
          schema:
            description: "quote character, or none; default: the double quote"
            type: string
        - description: "decimal separator: a point or a comma"
          explode: false
          in: query
          name: decimal
          schema:
            description: "decimal separator: a point or a comma"
            type: string
        - description: order of day, month and year in dates
          explode: false
          in: query
          name: dates
          schema:
            description: order of day, month and year in dates
            enum:
              - ""
              - dmy
              - mdy
              - ymd
            type: string
        - description: "line number of the header, or -1 for none; default: detected"
          explode: false
          in: query
          name: header
          schema:
            description: "line number of the header, or -1 for none; default: detected"
            format: int64
            minimum: -1
            type: integer
        - description: "sheet of a workbook; default: the first visible one with rows"
          explode: false
          in: query
          name: sheet
          schema:
            description: "sheet of a workbook; default: the first visible one with rows"
            type: string
        - description: "what to do with lines that may be totals, units or notes; default: skip clear cases, fail at others"
          explode: false
          in: query
          name: suspect_lines
          schema:
            description: "what to do with lines that may be totals, units or notes; default: skip clear cases, fail at others"
            enum:
              - ""
              - keep
              - skip
            type: string
        - description: COLUMN=TYPE for a new table, in place of the inferred type
          explode: true
          in: query
          name: type
          schema:
            description: COLUMN=TYPE for a new table, in place of the inferred type
            items:
              type: string
            type:
              - array
              - "null"
        - description: a column of a new table's primary key
          explode: true
          in: query
          name: key
          schema:
            description: a column of a new table's primary key
            items:
              type: string
            type:
              - array
              - "null"
      requestBody:
        content:
          application/octet-stream: {}
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ImportResult"
            application/x-ndjson:
              schema:
                $ref: "#/components/schemas/ImportLine"
          description: what was, or would be, imported
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Import a file into a new or existing table
  /v1/pipeline:
    get:
      operationId: pipeline
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/PipelineOutputBody"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Topics, the tables and streams that read them, and the views over those, with their rates and lag
  /v1/query:
    post:
      description: "With Accept: application/x-ndjson the response streams one line of JSON per event: the columns, rows and stats of each statement. An error is the last line, and sets the response's status if no row was sent before it."
      operationId: query
      parameters:
        - description: "unique for each request: a repeat is not run again. It gets the first answer, or 08007 if that is not kept"
          in: header
          name: Idempotency-Key
          schema:
            description: "unique for each request: a repeat is not run again. It gets the first answer, or 08007 if that is not kept"
            maxLength: 200
            type: string
        - description: application/x-ndjson streams the rows
          in: header
          name: Accept
          schema:
            description: application/x-ndjson streams the rows
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/QueryBody"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Answers"
            application/x-ndjson:
              schema:
                $ref: "#/components/schemas/QueryLine"
          description: the results
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Run SQL
  /v1/query/{id}:
    delete:
      description: "It ends with SQLSTATE 57014. 404: it is not running, or is another user's."
      operationId: cancel-query
      parameters:
        - description: the id given with the query
          in: path
          name: id
          required: true
          schema:
            description: the id given with the query
            maxLength: 200
            type: string
      responses:
        "204":
          description: No Content
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Cancel a running query
  /v1/saved:
    get:
      operationId: saved-queries
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SavedListOutputBody"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: The user's saved queries
  /v1/saved/{name}:
    delete:
      operationId: forget-query
      parameters:
        - in: path
          name: name
          required: true
          schema:
            maxLength: 200
            type: string
      responses:
        "204":
          description: No Content
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Delete a saved query
    get:
      operationId: saved-query
      parameters:
        - in: path
          name: name
          required: true
          schema:
            maxLength: 200
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SavedQuery"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: A saved query
    put:
      operationId: save-query
      parameters:
        - in: path
          name: name
          required: true
          schema:
            maxLength: 200
            type: string
      requestBody:
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/SaveInputBody"
        required: true
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SavedQuery"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Save a query, replacing one of the same name
  /v1/schema:
    get:
      operationId: schema
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SchemaOutputBody"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: List relations, their columns, sizes and last changes
  /v1/schema/completion:
    get:
      description: The response does not change while the server runs.
      operationId: completion
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Completion"
          description: OK
          headers:
            Cache-Control:
              schema:
                type: string
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Functions, keywords, types and settings, for an editor's completion
  /v1/schema/definition:
    get:
      operationId: definition
      parameters:
        - explode: false
          in: query
          name: schema
          schema:
            default: public
            type: string
        - explode: false
          in: query
          name: name
          required: true
          schema:
            examples:
              - orders
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/DefinitionOutputBody"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: The SQL that defines a table, stream or view
  /v1/schema/erd:
    get:
      operationId: erd
      parameters:
        - explode: false
          in: query
          name: format
          schema:
            default: mermaid
            enum:
              - mermaid
              - svg
              - json
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Diagram"
            image/svg+xml:
              schema:
                type: string
            text/vnd.mermaid:
              schema:
                type: string
          description: the diagram
          headers:
            Content-Type:
              schema:
                type: string
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: A diagram of the tables and their foreign keys
  /v1/subscribe:
    get:
      description: "As WebSocket, or else as server-sent events. Each message is a JSON object: type is snapshot, change (op insert, update or delete, with before and after), progress, must_resnapshot or error. key identifies the row, end marks the last message of a snapshot or a transaction, and token is where to resume."
      operationId: subscribe
      parameters:
        - description: "[schema.]name of a table, stream, materialized view or topic"
          in: query
          name: relation
          schema:
            type: string
        - description: "instead of relation: a query"
          in: query
          name: query
          schema:
            type: string
        - description: the values of the query's $1, $2..., as a JSON array
          in: query
          name: params
          schema:
            type: string
        - description: send each event once, to a subscriber that keeps no rows
          in: query
          name: follow
          schema:
            type: boolean
        - description: send the existing rows first
          in: query
          name: snapshot
          schema:
            type: boolean
        - description: a token to resume from
          in: query
          name: from
          schema:
            type: string
      responses:
        "200":
          content:
            text/event-stream:
              schema:
                type: string
          description: events, until either side disconnects
      summary: Follow the changes of a relation, or of a query
  /v1/topics:
    get:
      operationId: topics
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/TopicsOutputBody"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: List the topics that the caller may describe
  /v1/topics/{topic}:
    get:
      operationId: topic
      parameters:
        - in: path
          name: topic
          required: true
          schema:
            type: string
        - description: "as it was at this instant (RFC 3339); default: now"
          explode: false
          in: query
          name: as_of
          schema:
            description: "as it was at this instant (RFC 3339); default: now"
            format: date-time
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/TopicOutputBody"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: The offsets of a topic's partitions at one position, current or past
  /v1/topics/{topic}/key-offsets:
    get:
      description: For clients that read the records with Fetch. Needs a topic with miracle.key.index=true.
      operationId: key-offsets
      parameters:
        - in: path
          name: topic
          required: true
          schema:
            type: string
        - description: "default: the empty key"
          explode: false
          in: query
          name: key
          schema:
            description: "default: the empty key"
            type: string
        - explode: false
          in: query
          name: partition
          schema:
            format: int32
            minimum: 0
            type: integer
        - explode: false
          in: query
          name: limit
          schema:
            default: 1000
            format: int64
            maximum: 100000
            minimum: 1
            type: integer
        - description: only offsets below this one, for paging
          explode: false
          in: query
          name: before
          schema:
            default: -1
            description: only offsets below this one, for paging
            format: int64
            minimum: -1
            type: integer
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/KeyOffsetsOutputBody"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: The offsets of a key's committed records in a partition
  /v1/topics/{topic}/keys/{key}:
    get:
      description: Needs a topic with miracle.key.index=true. A tombstone is a record, with the value null.
      operationId: key
      parameters:
        - in: path
          name: topic
          required: true
          schema:
            type: string
        - description: percent-encoded
          in: path
          name: key
          required: true
          schema:
            description: percent-encoded
            type: string
        - description: "default: all of them"
          explode: false
          in: query
          name: partition
          schema:
            default: -1
            description: "default: all of them"
            format: int32
            type: integer
        - description: the state at this time (RFC 3339)
          explode: false
          in: query
          name: as_of
          schema:
            description: the state at this time (RFC 3339)
            format: date-time
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/RecordOut"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: The last record with a key
  /v1/topics/{topic}/keys/{key}/history:
    get:
      operationId: key-history
      parameters:
        - in: path
          name: topic
          required: true
          schema:
            type: string
        - description: percent-encoded
          in: path
          name: key
          required: true
          schema:
            description: percent-encoded
            type: string
        - description: "default: all of them"
          explode: false
          in: query
          name: partition
          schema:
            default: -1
            description: "default: all of them"
            format: int32
            type: integer
        - description: the state at this time (RFC 3339)
          explode: false
          in: query
          name: as_of
          schema:
            description: the state at this time (RFC 3339)
            format: date-time
            type: string
        - explode: false
          in: query
          name: limit
          schema:
            default: 100
            format: int64
            maximum: 10000
            minimum: 1
            type: integer
        - description: only records below this offset of the given partition, for paging
          explode: false
          in: query
          name: before
          schema:
            default: -1
            description: only records below this offset of the given partition, for paging
            format: int64
            minimum: -1
            type: integer
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/HistoryOutputBody"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: The records with a key, the newest first
  /v1/topics/{topic}/proposal:
    get:
      description: From its newest records, or from its subjects in the schema registry while it has none. Nothing is created.
      operationId: propose-table
      parameters:
        - in: path
          name: topic
          required: true
          schema:
            type: string
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Proposal"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: A CREATE TABLE for a topic
  /v1/topics/{topic}/records:
    get:
      description: Records of aborted and open transactions are omitted. A response ends after 16 MiB.
      operationId: records
      parameters:
        - description: only records whose key or value contains these bytes
          explode: false
          in: query
          name: search
          schema:
            description: only records whose key or value contains these bytes
            maxLength: 1000
            type: string
        - in: path
          name: topic
          required: true
          schema:
            type: string
        - description: "default: all of them"
          explode: false
          in: query
          name: partition
          schema:
            default: -1
            description: "default: all of them"
            format: int32
            type: integer
        - description: "the first offset to return from the given partition; default: the newest records"
          explode: false
          in: query
          name: offset
          schema:
            default: -1
            description: "the first offset to return from the given partition; default: the newest records"
            format: int64
            minimum: -1
            type: integer
        - description: records with this timestamp and later (RFC 3339)
          explode: false
          in: query
          name: at
          schema:
            description: records with this timestamp and later (RFC 3339)
            format: date-time
            type: string
        - explode: false
          in: query
          name: limit
          schema:
            default: 50
            format: int64
            maximum: 1000
            minimum: 1
            type: integer
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/HistoryOutputBody"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: "Records of a topic: newest first, or in order from an offset or a time"
  /v1/wait:
    get:
      description: "504: it did not become visible within the timeout, but may later."
      operationId: wait
      parameters:
        - description: an append's position, or a subscription's token
          explode: false
          in: query
          name: position
          required: true
          schema:
            description: an append's position, or a subscription's token
            examples:
              - 1/42
            type: string
        - description: seconds
          explode: false
          in: query
          name: timeout
          schema:
            default: 10
            description: seconds
            format: double
            maximum: 300
            minimum: 0
            type: number
      responses:
        "200":
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/WaitOutputBody"
          description: OK
        default:
          content:
            application/problem+json:
              schema:
                $ref: "#/components/schemas/Problem"
          description: Error
      summary: Wait until an append is visible in tables and views
