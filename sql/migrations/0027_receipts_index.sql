-- No query uses this index.
drop index kl_internal.receipts_address_idx;
