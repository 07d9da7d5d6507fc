-- Where kl plan -recursive last found the root module of a state or slice, so that it can name a
-- state whose root module was deleted. repository: an ID that root modules found together share.
create table kl_internal.root_modules (
    state_id    uuid not null,
    slice       text not null,
    repository  uuid not null,
    directory   text not null,
    constraint root_modules_pkey primary key (state_id, slice),
    constraint root_modules_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);

create index root_modules_repository_idx on kl_internal.root_modules (repository);
