/** The limits and rules that a consortium may choose, with their defaults and bounds. */

export const MEMBERS_MAX = 99;
const DAY_US = 86_400_000_000;

/** For each name: the default, the least and the greatest value. */
export type Ranges<K extends string> = Record<K, readonly [number, number, number]>;

export const LIMITS = {
  max_lifetime_us: [3_600_000_000, 600_000_000, 7 * DAY_US],
  max_transaction_bytes: [262_144, 32_768, 1_048_576],
  max_operations: [1_000, 1, 100_000],
  max_authors: [8, 1, 64],
  max_value_depth: [8, 0, 12],
  max_path_depth: [8, 1, 16],
  max_properties: [4_096, 1, 1_000_000],
  max_relationships: [1_000, 1, 100_000],
  max_policy_rules: [64, 1, 256],
  max_requests_per_s: [20_000, 100, 1_000_000],
  max_block_bytes: [1_048_576, 32_768, 2_097_152],
  max_block_transactions: [2_000, 1, 100_000],
  max_block_work: [400_000, 20_000, 4_000_000],
  max_clock_lead_us: [10_000_000, 1_000_000, 60_000_000],
} as const;

export const RULES = {
  certificate_quorum: [0, 0, MEMBERS_MAX],
  admit_member_percent: [50, 50, 99],
  remove_member_percent: [50, 50, 66],
  change_rules_percent: [66, 50, 99],
  change_protocol_percent: [66, 50, 99],
  proposal_lifetime_us: [7 * DAY_US, DAY_US, 366 * DAY_US],
  require_models: [0, 0, 1],
} as const;

export type Limits = Readonly<Record<keyof typeof LIMITS, bigint>>;
