// The replies of the calls in `src/calls.rs`. Keys, values and excerpts are in base64.

export interface Settings {
  allows_writes: boolean;
  in_member: boolean;
  endpoint: string | null;
  has_v2: boolean;
  has_own_user: boolean;
  certificate_name: string;
}

export interface Status {
  is_leader: boolean;
  has_leader: boolean;
  /** Only a serving learner has it. */
  data_age: { seconds: number | null } | null;
  program: string;
  version: string;
  revision: string;
  applied_index: number;
  /** Sizes, keys, backup and counters are null for a user without the role root. */
  db_bytes: number | null;
  used_bytes: number | null;
  quota_bytes: number | null;
  keys: number | null;
  problems: string[];
  backup: Pick<Upload, 'age' | 'is_failing' | 'is_behind' | 'is_disputed'> | null;
  counters: Record<string, number> | null;
}

export interface Member {
  id: string;
  name: string;
  urls: string[];
  is_learner: boolean;
  /** A member that the console cannot ask has neither a status nor an absence. */
  status?: Status;
  absence?: { state: string; reason: string };
}

export interface Finding {
  severity: 'error' | 'warning' | 'info';
  text: string;
  remedy: string;
}

export interface Load {
  name: string;
  requests_per_second: number;
  received_bytes_per_second: number;
  sent_bytes_per_second: number;
  watches: number;
}

export interface Entry {
  key: string;
  is_directory?: boolean;
  count?: number | null;
  excerpt?: string | null;
  preview?: { start: string; size: number };
  lease?: string | null;
  ttl?: number | null;
}

export interface Found {
  value: string;
  revision: string;
  create_revision: string;
  yaml: string | null;
  is_kubernetes: boolean;
  version?: number;
  lease?: string | null;
  ttl?: number | null;
}

export interface Version {
  revision: string;
  /** A revision at which `get` returns this version. Its own may be compacted. */
  readable_at: string;
  /** 0 for a deletion. */
  version: number;
}

export interface Lease {
  id: string;
  ttl: number;
  granted_ttl: number;
  key_count: number;
  keys: string[];
}

export interface Lock {
  name: string;
  count: number;
  queue: { key: string; lease: string | null; value: string }[];
}

export interface Permission {
  reads: boolean;
  writes: boolean;
  key: string;
  range_end: string;
}

export interface Users {
  is_enabled: boolean | null;
  is_complete: boolean;
  users: { name: string; roles: string[] }[];
  roles: { name: string; permissions: Permission[] }[];
}

export interface Usage {
  prefix: string;
  keys: number;
  bytes: number;
  history_bytes: number;
}

export interface Quota extends Usage {
  max_keys: number | null;
  max_bytes: number | null;
  max_history_bytes: number | null;
  percent: number;
  enforced: boolean;
  refused: number;
}

export interface Upload {
  member: string;
  member_name: string;
  target: string;
  is_uploading: boolean;
  is_failing: boolean;
  is_behind: boolean;
  is_disputed: boolean;
  age: number | null;
  rehearsal_age: number | null;
  failed_rehearsals: number;
  skipped_rehearsals: number;
}

export interface Point {
  revision: string;
  unix_ms: number;
}

export interface Period {
  start: Point;
  end: Point;
}

export interface KeyValue {
  key: string;
  value: string;
  lease: string | null;
}

export interface Written {
  written: number;
  skipped: { key: string; reason: string }[];
}

export interface Replies {
  settings: Settings;
  login: { name?: string; token: string; mask?: number[] };
  rights: { is_root: boolean; permissions: Permission[] | null };
  cluster: { name: string; id: string };
  members: { members: Member[]; is_root: boolean };
  findings: { findings: Finding[] };
  top: { clients: Load[]; prefixes: Load[]; missing_members: number };
  usage: Usage & { directories: (Usage & { key: string })[]; omitted: number; incomplete: boolean };
  quotas: { quotas: Quota[]; omitted: number; outdated: boolean };
  backups: { uploads: Upload[]; silent_members: string[] };
  restorable: {
    ranges: Period[];
    gaps: Period[];
    names: { name: string; point: Point }[];
    problems: string[];
  };
  list: { entries: Entry[]; next: string | null; total: number | null; revision: string };
  search: { entries: Entry[]; next: string | null; searched: number; total: number };
  get: { found: Found | null; revision: string };
  history: { versions: Version[]; next: string | null; is_compacted: boolean };
  changes: { changed: boolean };
  count: { count: number; revision: string };
  put: object;
  delete: { revision: string | null };
  undelete: Written & { next: string | null };
  export: { keys: KeyValue[]; next: string | null; revision: string; is_partial: boolean };
  compare: { keys: { revision: string; is_equal: boolean }[] };
  import: Written;
  leases: { total: number; next: string | null; leases: Lease[]; locks: Lock[] };
  locks: { next: string | null; has_more: boolean; locks: Lock[] };
  ttls: { ttls: Record<string, number> };
  revoke: object;
  users: Users;
}
